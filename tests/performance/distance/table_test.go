package main

import (
	"testing"
	"time"
)

func TestOnlyFailuresAndMediansBeyondTheMarginAreProblems(t *testing.T) {
	theirs := result{p50: 40 * time.Millisecond}
	for ours, expected := range map[result]int{
		{p50: 47 * time.Millisecond, p99: time.Second}: 0,
		{p50: 48 * time.Millisecond}:                   1,
		{failed: 1}:                                    1,
	} {
		results := map[cell]result{{"far", "read-leader", "oxetcd"}: ours, {"far", "read-leader", "etcd"}: theirs}
		if problems := (table{nil, variants, requests, results}).judge(); len(problems) != expected {
			t.Errorf("%+v: %q", ours, problems)
		}
	}
}

func TestASlowerRequestIsMeasuredAgainAndTheMedianDecides(t *testing.T) {
	fast, slow := result{p50: time.Second}, result{p50: 2 * time.Second}
	failing := result{p50: slow.p50, failed: 1}
	v, r := variants[0], requests[0]
	for _, c := range []struct {
		ours     []result
		problems int
	}{
		{[]result{fast}, 0},
		{[]result{slow, fast, fast}, 0},
		{[]result{slow, fast, slow}, 1},
		{[]result{slow, slow, fast}, 1},
		{[]result{failing, fast, fast}, 1},
	} {
		measured := table{nil, []variant{v}, []request{r}, map[cell]result{}}
		calls := 0
		measured.fill(v, func([]request) map[cell]result {
			calls++
			return map[cell]result{{v.name, r.name, "oxetcd"}: c.ours[calls-1], {v.name, r.name, "etcd"}: fast}
		})
		if problems := measured.judge(); calls != len(c.ours) || len(problems) != c.problems {
			t.Errorf("%v: got %q after %d measurements", c.ours, problems, calls)
		}
	}
}
