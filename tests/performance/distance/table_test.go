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
