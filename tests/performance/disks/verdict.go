// The verdict compares oxetcd with etcd in the same run, so that it holds on a machine of any speed.

package main

import (
	"fmt"
	"math"

	"oxetcd/tests/launcher"
)

// A metric of oxetcd is clearly worse if it exceeds etcd's times the factor, plus the slack.
type metric struct {
	title         string
	factor, slack float64
}

var (
	p99Before = metric{"Put p99 before, ms", 2, 50}
	p99During = metric{"Put p99 during, ms", 2, 50}
	// Background work may take longer, because it yields to the puts.
	duration         = metric{"Duration, s", 3, 15}
	stopDuration     = metric{"SIGTERM to exit, s", 2, 3}
	operationsPerPut = metric{"Operations per put", 1.25, 0}
	kilobytesPerPut  = metric{"kB per put", 1.25, 0}
	cpuPerPut        = metric{"CPU per put, µs", 1.25, 20}
	backendSize      = metric{"Backend, MB", 1.25, 4}
	privateMemory    = metric{"Peak private memory, MB", 1.25, 4}

	kilobytesPerRequest = metric{"kB per request", 1.25, 0}
	// This only shows whether the bytes cover whole cycles.
	compactions = metric{"Compactions", 1, math.Inf(1)}

	p99Request     = metric{"p99, ms", 2, 50}
	p999Request    = metric{"p99.9, ms", 2, 50}
	slowestRequest = metric{"Slowest request, ms", 2, 50}
	cpuPerRequest  = metric{"CPU per request, µs", 1.25, 20}

	// These have bounds of their own, in checkBounded.
	overdueRows   = metric{"Most overdue rows", 1, math.Inf(1)}
	backendGrowth = metric{"Late growth of the backend, MB", 1, math.Inf(1)}
)

// unjudged returns a metric that only appears in the table.
func unjudged(title string) metric { return metric{title, 1, math.Inf(1)} }

type reading struct {
	metric
	value float64
}

type outcome struct {
	failedPuts, failedProbes int
	// err says why the event did not finish.
	err error
}

// A result is zero if the server did not run.
type result struct {
	outcome
	readings []reading
}

// judge returns oxetcd's problems. Those of etcd only appear in the table.
func judge(ours, etcd result) (problems []string) {
	if ours.failedPuts > 0 {
		problems = append(problems, fmt.Sprintf("%d puts failed", ours.failedPuts))
	}
	if ours.failedProbes > 0 {
		problems = append(problems, fmt.Sprintf("/readyz failed %d times", ours.failedProbes))
	}
	if ours.err != nil {
		problems = append(problems, ours.err.Error())
	}

	for n := range min(len(ours.readings), len(etcd.readings)) {
		r, theirs := ours.readings[n], etcd.readings[n].value
		// The figures of an unfinished event cover only a part of its work.
		complete := etcd.err == nil || r.metric == p99Before
		// Work that ends sooner by making puts fail sets no standard.
		fair := r.metric != duration || etcd.failedPuts == 0
		if complete && fair && r.value > theirs*r.factor+r.slack {
			problems = append(problems, fmt.Sprintf("%q is %s, and etcd's is %s", r.title, launcher.Rounded(r.value), launcher.Rounded(theirs)))
		}
	}
	return problems
}
