// Tells a race that both servers can lose from a fault, by repeating the sequence on both.

package main

import "slices"

// significance is the probability below which chance does not explain oxetcd's higher rate.
const significance = 0.01

// isSharedRace returns whether the repetitions excuse the shortfall of oxetcd's first run. etcd
// must have ended as badly once, have every shortfall of the later runs, and have a similar rate.
func (r result) isSharedRace() bool {
	ours, theirs := r.repeatedShortfalls()
	isOnlyOurs := func(s shortfall) bool { return !slices.Contains(theirs, s) }
	return slices.ContainsFunc(r.repetitions, r.fallsShortAlike) && !slices.ContainsFunc(ours, isOnlyOurs) &&
		!isMoreFrequent(len(ours), len(theirs), len(r.repetitions))
}

// needsRepetition does not end the repetitions early in oxetcd's favour, because few runs cannot
// show that rates differ.
func (r result) needsRepetition(limit int) bool {
	ours, theirs := r.repeatedShortfalls()
	isClear := len(theirs) == 0 && isMoreFrequent(len(ours), 0, len(r.repetitions))
	return r.shortfall() != none && r.restoreFault() == nil && !isClear && len(r.repetitions) < limit
}

// repeatedShortfalls compares each repetition with etcd's first run. The first runs do not count,
// because they are repeated only if oxetcd has lost.
func (r result) repeatedShortfalls() (ours, theirs []shortfall) {
	for _, repetition := range r.repetitions {
		if found := (pair{repetition.ours, r.theirs}).shortfall(); found != none {
			ours = append(ours, found)
		}
		if found := repetition.theirs.against(r.theirs); found != none {
			theirs = append(theirs, found)
		}
	}
	return ours, theirs
}

// fallsShortAlike returns whether etcd has oxetcd's first shortfall, and is no better otherwise.
func (r result) fallsShortAlike(repetition pair) bool {
	return repetition.theirs.against(r.theirs) == r.shortfall() && r.ours.against(repetition.theirs) == none
}

// isMoreFrequent is Fisher's exact test, one-sided, for the failures of two servers in `runs` runs
// each. It counts the ways to spread all failures over all runs that give oxetcd at least as many.
func isMoreFrequent(ours, theirs, runs int) bool {
	ways := 0.0
	for moved := range theirs + 1 {
		ways += choose(runs, ours+moved) * choose(runs, theirs-moved)
	}
	return ways/choose(2*runs, ours+theirs) < significance
}

// choose returns the binomial coefficient.
func choose(n, k int) float64 {
	ways := 1.0
	for i := range k {
		ways *= float64(n-i) / float64(i+1)
	}
	return ways
}
