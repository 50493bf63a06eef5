// Tests that the verdict notices each kind of problem in a client's history.

package main

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// oneWrite returns a round on a slow member whose only write began with the failure.
func oneWrite(milliseconds time.Duration, version int64, err error) results {
	began := time.Now()
	ended := began.Add(milliseconds * time.Millisecond)
	r := result{failures: map[string]int{}}
	r.add([]request{{"write", "k", began, ended, err}}, map[string]int64{"k": version}, began, ended.Add(time.Millisecond), true)
	return results{r}
}

func TestVerdictNamesEachProblemAndAllowsNoise(t *testing.T) {
	timeout := errors.New("timed out")
	for _, test := range []struct {
		oxetcd, etcd results
		want         string
	}{
		{oneWrite(1300, 1, nil), oneWrite(1000, 1, nil), ""},
		{oneWrite(1, 1, nil), oneWrite(7000, 0, timeout), ""},
		{oneWrite(1301, 1, nil), oneWrite(1000, 1, nil), "median gap"},
		{oneWrite(101, 1, nil), oneWrite(99, 1, nil), "late requests"},
		{oneWrite(1, 0, timeout), nil, "timed out"},
		{oneWrite(1, 2, nil), nil, "APPLIED TWICE"},
		{oneWrite(1, 2, timeout), nil, "APPLIED TWICE"},
		{oneWrite(1, 0, nil), nil, "LOST"},
		{oneWrite(1, 1, nil), results{{broken: "no leader"}}, "not measured"},
	} {
		cells := map[string]results{"oxetcd": test.oxetcd}
		if test.etcd != nil {
			cells["etcd"] = test.etcd
		}
		got := strings.Join(judge([]row{{cells: cells}}), "\n")
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}
