// A phase has the testbeds that exist at the same time. They take turns to work, so that only their
// waiting overlaps.

package main

import (
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// turn holds an item while a testbed works.
var turn = make(chan struct{}, 1)

func (b *bed) takeTurn() {
	if !b.hasTurn {
		turn <- struct{}{}
		b.hasTurn = true
	}
}

// yield lets other testbeds work for the rest of the case.
func (b *bed) yield() {
	if b.hasTurn {
		<-turn
		b.hasTurn = false
	}
}

func measureGroups(chosen []group, servers []launcher.Server, dir string, record func(reading)) {
	var idle []*bed
	for _, g := range chosen {
		if beds := bedsOf(g, servers, dir); g.idles {
			idle = append(idle, beds...)
		} else {
			runPhase(g.name, beds, record)
		}
	}
	runPhase("idle groups", idle, record)
}

// bedsOf returns a testbed for each server and size.
func bedsOf(g group, servers []launcher.Server, dir string) (beds []*bed) {
	sizes := []bool{false, true}
	if g.n == 0 || *onlyLarge {
		sizes = []bool{g.n > 0}
	}

	for _, s := range servers {
		cases := slices.DeleteFunc(slices.Clone(g.cases), func(c testCase) bool { return c.isOwn && s.Name != ours })
		if len(cases) == 0 {
			continue
		}
		if g.needsV2 && s.Name == theirs {
			s.Binary = *etcd35
		}
		for _, large := range sizes {
			b := &bed{group: g, cases: cases, server: s, large: large, n: g.size(large)}
			b.dir = filepath.Join(dir, fmt.Sprint(g.name, "-", s.Name, "-", b.n))
			beds = append(beds, b)
		}
	}
	return beds
}

func runPhase(name string, beds []*bed, record func(reading)) {
	if len(beds) == 0 {
		return
	}
	began := time.Now()

	failures := make([]error, len(beds))
	step.Parallel(len(beds), len(beds), func(at int) { failures[at] = beds[at].try(beds[at].start) })
	for at, b := range beds {
		if failures[at] == nil && b.group.fill != nil {
			failures[at] = b.try(func() { b.group.fill(b) })
		}
	}
	time.Sleep(commitDelay)

	results := make([][]reading, len(beds))
	var running sync.WaitGroup
	for at, b := range beds {
		b.takeTurn()
		running.Go(func() {
			defer b.yield()
			results[at] = b.measureCases(failures[at])
		})
	}
	running.Wait()

	for _, b := range beds {
		b.close()
	}
	for _, r := range slices.Concat(results...) {
		record(r)
	}
	log.Printf("%s: %.0f s", name, time.Since(began).Seconds())
}

// measureCases returns a reading for each case. All fail if the testbed is broken.
func (b *bed) measureCases(broken error) (readings []reading) {
	for _, c := range b.cases {
		r := reading{Case: b.group.name + "/" + c.name, Server: b.server.Name, Large: b.large, N: b.n}
		r.Build = buildOf(b.server.Binary)

		err := broken
		if err == nil {
			b.takeTurn()
			err = b.try(func() { r.Servers, r.Command = b.measure(c) })
		}
		if err != nil {
			r.Failure = err.Error()
			log.Print(r.describeFailure())
		}
		readings = append(readings, r)
	}
	return readings
}
