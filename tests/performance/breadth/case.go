// What a case and a group of cases are, and how they are selected.

package main

import (
	"cmp"
	"slices"
)

// groups has all cases. A new feature or command gets one.
var groups = slices.Concat(
	[]group{rangeGroup, txnGroup, valueGroup, watchGroup, leaseGroup, lockGroup},
	authGroups, httpGroups, proxyGroups,
	[]group{threeGroup, coldGroup, ctlGroup, utlGroup, extrasGroup, filesGroup, bigValueGroup, namespaceGroup, minioGroup},
	idleGroups,
)

// A group has cases that run in order on one new cluster for each server and size.
type group struct {
	name string
	// n is 0 if the group has no size. maxN, if set, keeps -scale within a limit of the servers.
	n, maxN int
	// members is 0 for one member.
	members int
	// configure runs before the members start, and fill once they serve.
	configure, fill func(*bed)
	cases           []testCase

	// idles says that the first case only waits. All such groups run at the same time.
	idles               bool
	needsV2, needsMinIO bool
}

// size applies -scale. A store of 1,000 keys or more is filled in whole batches.
func (g group) size(large bool) int {
	n := max(int(float64(g.n)**scale), 1)
	if g.n >= 1000 {
		n = max(n/batch, 1) * batch
	}
	n = min(n, cmp.Or(g.maxN, n))
	if large {
		return 10 * n
	}
	return n
}

// growth is the factor by which a case has more to do at 10N than at N.
type growth int

const (
	constant growth = 1
	linear   growth = 10
)

type testCase struct {
	name string
	work growth
	// calls is their number at N. With 0, the case runs once and has no warm-up.
	calls int
	// before is not measured. run checks its results.
	before, run func(*bed)

	writes, isNeeded, isOffline, isOwn bool
}

// reads is a case that changes nothing, so it can be called more often if it is quick.
func reads(name string, work growth, calls int, run func(*bed)) testCase {
	return testCase{name: name, work: work, calls: calls, run: run}
}

// writes is a case whose cost includes the commit of the backend.
func writes(name string, work growth, calls int, run func(*bed)) testCase {
	return testCase{name: name, work: work, calls: calls, run: run, writes: true}
}

// once is a case that is slow or cannot be repeated.
func once(name string, run func(*bed)) testCase { return reads(name, constant, 0, run) }

func writesOnce(name string, run func(*bed)) testCase { return writes(name, constant, 0, run) }

func (c testCase) after(before func(*bed)) testCase {
	c.before = before
	return c
}

// needed makes the case run whenever a later one of its group does.
func (c testCase) needed() testCase {
	c.isNeeded = true
	return c
}

// offline is for a command that gives the member no work, so that it gets no row.
func (c testCase) offline() testCase {
	c.isOffline = true
	return c
}

// own marks cases for which etcd has no counterpart.
func own(cases ...testCase) []testCase {
	for at := range cases {
		cases[at].isOwn = true
	}
	return cases
}

// choose returns the groups with only the wanted cases and those that they need.
func choose(all []group, wants func(name string) bool) (chosen []group) {
	for _, g := range all {
		var cases []testCase
		for _, c := range slices.Backward(g.cases) {
			if wants(g.name+"/"+c.name) || c.isNeeded && len(cases) > 0 {
				cases = slices.Insert(cases, 0, c)
			}
		}
		if g.cases = cases; len(cases) > 0 {
			chosen = append(chosen, g)
		}
	}
	return chosen
}
