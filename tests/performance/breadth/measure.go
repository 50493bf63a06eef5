// How the CPU time and the memory of a case are measured.

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	// Both servers commit a write to their backends within this time.
	commitDelay = 1100 * time.Millisecond
	// A case that only reads is repeated for at least this time.
	enoughWall = 200 * time.Millisecond
	leastCalls = 3
)

// measure returns the costs of one call. They are nil if no server runs, or if no command has run.
func (b *bed) measure(c testCase) (servers, command *cost) {
	for _, p := range b.measured {
		if !p.Running() {
			panic(fmt.Errorf("the server died (%v), and %s", p.ExitState(), logEnd(p)))
		}
	}
	if c.before != nil {
		c.before(b)
	}
	if c.calls > 0 {
		c.run(b)
	}
	b.settle()
	if *profiles != "" && b.server.Name == ours {
		defer b.startProfile(c)()
	}

	b.command = cost{}
	peak := watchMemory(b.measured...)
	defer peak()
	before := b.serversCPU()
	calls := float64(b.call(c))
	if c.writes {
		b.yield()
		time.Sleep(commitDelay)
		b.settle()
	}

	if len(b.measured) > 0 && !c.isOffline {
		servers = &cost{CPUms: milliseconds(b.serversCPU()-before) / calls, PeakMiB: peak()}
	}
	if b.command.CPUms > 0 {
		command = &cost{CPUms: b.command.CPUms / calls, PeakMiB: b.command.PeakMiB}
	}
	return servers, command
}

// call runs the case, and returns how often.
func (b *bed) call(c testCase) (calls int) {
	if c.calls == 0 {
		c.run(b)
		return 1
	}

	wanted := c.calls
	if b.large {
		wanted = max(c.calls/int(c.work), min(c.calls, leastCalls))
	}
	for began := time.Now(); calls < wanted**repeat || !c.writes && time.Since(began) < enoughWall; calls++ {
		c.run(b)
	}
	return calls
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

func (b *bed) serversCPU() (sum time.Duration) {
	for _, p := range b.measured {
		sum += p.CPU()
	}
	return sum
}

// settle waits for the background work that earlier requests have caused.
func (b *bed) settle() {
	step.Parallel(len(b.measured), len(b.measured), func(at int) {
		b.await("the server to become idle", 0, b.measured[at].StaysIdle)
	})
}

// watchMemory samples the sum of the private memory until its result is called, which returns the
// peak in MiB. It can miss a very short one.
func watchMemory(processes ...*launcher.Process) func() float64 {
	stop := make(chan struct{})
	result := make(chan int)
	go func() {
		for peak := 0; ; {
			sum := 0
			for _, p := range processes {
				sum += p.PrivateBytes()
			}
			peak = max(peak, sum)

			select {
			case <-stop:
				result <- peak
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()
	return sync.OnceValue(func() float64 {
		close(stop)
		return float64(<-result) / (1 << 20)
	})
}

// perfRecord returns the start of a command line that writes a profile.
func perfRecord(file string) []string { return []string{"perf", "record", "-qg", "-F5000", "-o", file} }

// startProfile records the first server, and makes commands record themselves.
func (b *bed) startProfile(c testCase) (stop func()) {
	name := regexp.MustCompile(`\W+`).ReplaceAllString(fmt.Sprint(b.group.name, " ", c.name, " ", b.n), "-")
	step.Check(os.MkdirAll(*profiles, 0o755))
	b.profile = filepath.Join(*profiles, name)

	perf := launcher.Process{Log: b.path("perf.log")}
	if len(b.measured) > 0 {
		step.Check(perf.Spawn(append(perfRecord(b.profile), "-p", fmt.Sprint(b.measured[0].PID()))...))
		// perf does not report when it has attached.
		time.Sleep(2 * time.Second)
		step.Require(perf.Running(), "perf has exited, and %s", logEnd(&perf))
	}
	return func() {
		perf.Stop()
		b.profile = ""
	}
}
