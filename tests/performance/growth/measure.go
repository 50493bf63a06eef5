// How CPU time and memory are sampled.

package main

import (
	"context"
	"time"

	"oxetcd/tests/launcher/step"
)

const (
	// An operation is repeated until it has used this much CPU time, or else this much wall time.
	enoughCPU  = 100 * time.Millisecond
	enoughWall = 2 * time.Second
)

func milliseconds(m *metric, d time.Duration) reading {
	return reading{metric: m, value: d.Seconds() * 1000}
}

func (m *member) mebibytes() float64 { return float64(m.PrivateBytes()) / (1 << 20) }

// repeated measures the mean CPU time of the work.
func repeated(work func(*member)) func(*member) []reading {
	return func(m *member) []reading { return []reading{milliseconds(cpuTime, m.meanCPU(work))} }
}

func (m *member) meanCPU(work func(*member)) time.Duration {
	m.settle()

	before := m.CPU()
	var count time.Duration
	for began := time.Now(); count == 0 || m.CPU()-before < enoughCPU && time.Since(began) < enoughWall; count++ {
		work(m)
	}
	return (m.CPU() - before) / count
}

// atRest measures the memory that holds what the member was filled with.
var atRest = operation{"at rest", linear, func(m *member) []reading {
	m.settle()
	return []reading{{metric: memory, value: m.mebibytes()}}
}}

// settle waits for the background work that earlier requests have caused.
func (m *member) settle() { m.await("the member to become idle", m.StaysIdle) }

// during calls sample again and again while the work runs, and once more after it.
func during(pause time.Duration, sample, work func()) {
	working, finish := context.WithCancel(context.Background())
	defer finish()
	together(func() {
		defer finish()
		work()
	}, func() {
		for working.Err() == nil {
			sample()
			time.Sleep(pause)
		}
		sample()
	})
}

// together runs the tasks at once, and waits for all of them.
func together(tasks ...func()) {
	step.Parallel(len(tasks), len(tasks), func(at int) { tasks[at]() })
}
