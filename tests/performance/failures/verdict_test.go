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
		{oneWrite(1, 1, nil), results{{broken: errors.New("no leader")}}, "not measured"},
	} {
		cells := map[string]results{"oxetcd": test.oxetcd}
		if test.etcd != nil {
			cells["etcd"] = test.etcd
		}
		got := strings.Join(judgeEvents([]eventRow{{cells: cells}}), "\n")
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestDegradedVerdictNamesEachProblemAfterTheGracePeriod(t *testing.T) {
	struck := time.Now()
	failed := func(after time.Duration) []request {
		return []request{{"write", "k", struck.Add(after), struck.Add(after), errors.New("timed out")}}
	}
	for want, spoil := range map[string]func(*damage){
		"":              func(d *damage) { d.balanced.add(failed(time.Second-1), struck, time.Second) },
		"timed out":     func(d *damage) { d.balanced.add(failed(time.Second), struck, time.Second) },
		"other members": func(d *damage) { d.onOthers.add(failed(time.Second), struck, time.Second) },
		"twice":         func(d *damage) { d.wrongWrites = wrongWrites(failed(0), map[string]int64{"k": 2}) },
		"lost 1 writes": func(d *damage) { d.wrongWrites = wrongWrites([]request{{kind: "write", key: "k"}}, nil) },
		"1 leases":      func(d *damage) { d.lostLeases = 1 },
		"1 watches":     func(d *damage) { d.lostWatches = 1 },
		"stale":         func(d *damage) { d.staleWatches = 1 },
		"slow leader":   func(d *damage) { d.elections = 0 },
		"p99":           func(d *damage) { d.balanced.times = []time.Duration{time.Second} },
		"not measured":  func(d *damage) { d.broken = errors.New("no leader") },
	} {
		theirs := damage{balanced: sample{times: []time.Duration{0}}, elections: 1}
		ours := theirs
		spoil(&ours)
		r := degradedRow{failure{replaces: true}, map[string]damage{"oxetcd": ours, "etcd": theirs}}
		if got := strings.Join(r.judge(), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
