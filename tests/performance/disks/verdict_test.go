// Tests of the verdict.

package main

import (
	"errors"
	"testing"
)

func TestAHistoryThatKeepsGrowingIsAProblem(t *testing.T) {
	first := cycle{puts: 100, overdue: 70, fileBytes: 1000}
	for last, isBounded := range map[cycle]bool{{100, 90, 1050}: true, {100, 140, 1000}: false, {100, 0, 1200}: false} {
		if err := checkBounded([]cycle{first, last}); (err == nil) != isBounded {
			t.Errorf("%+v: got %v", last, err)
		}
	}
}

func TestOnlyFailuresAndClearlyWorseFiguresAreProblems(t *testing.T) {
	one := func(m metric, value float64) result { return result{readings: []reading{{m, value}}} }
	unfinished := func(r result) result {
		r.err = errors.New("timed out")
		return r
	}
	failing := result{outcome: outcome{failedPuts: 9, failedProbes: 9}}

	for _, c := range []struct {
		name       string
		ours, etcd result
		problems   int
	}{
		{"a failed put", result{outcome: outcome{failedPuts: 1}}, failing, 1},
		{"a failed probe", result{outcome: outcome{failedProbes: 1}}, failing, 1},
		{"an unfinished event", unfinished(result{}), result{}, 1},
		{"failures of etcd", result{}, unfinished(failing), 0},
		{"ten times the latency", one(p99Before, 321), one(p99Before, 27), 1},
		{"noise in a low latency", one(p99During, 30), one(p99During, 8), 0},
		{"a slow machine", one(p99During, 9000), one(p99During, 8000), 0},
		{"oxetcd alone", one(duration, 1e6), result{}, 0},
		{"etcd alone", result{}, one(duration, 1), 0},
		{"more operations", one(operationsPerPut, 1.32), one(operationsPerPut, 0.76), 1},
		{"a slow stop", one(stopDuration, 30), one(stopDuration, 2), 1},
		{"an event that etcd gave up", one(duration, 90), unfinished(one(duration, 1)), 0},
		{"the time before such an event", one(p99Before, 321), unfinished(one(p99Before, 27)), 1},
	} {
		if problems := judge(c.ours, c.etcd); len(problems) != c.problems {
			t.Errorf("%s: expected %d problems, got %q", c.name, c.problems, problems)
		}
	}
}
