// Whether oxetcd has done as well as etcd, and the differences that are intended.

package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
)

// A shortfall is a way in which one outcome is worse than another.
type shortfall string

const (
	none           shortfall = ""
	harmedOriginal shortfall = "an original stopped serving beside its copy"
	stuckRunbook   shortfall = "the runbook could not be completed"
	noHistory      shortfall = "no member serves"
	splitHistory   shortfall = "several histories are served"
	lostWrites     shortfall = "acknowledged writes are missing"
	idleMembers    shortfall = "fewer members serve"
)

// isSound returns whether the whole sequence ran and ended with one history.
func (o outcome) isSound() bool { return o.stuck == "" && len(o.histories) == 1 }

// against returns the first way in which an outcome is worse than the reference.
func (o outcome) against(reference outcome) shortfall {
	for n := range min(len(o.harmed), len(reference.harmed)) {
		if o.harmed[n] != "" && reference.harmed[n] == "" {
			return harmedOriginal
		}
	}

	switch {
	case o.done < reference.done:
		return stuckRunbook
	case o.intent != nil:
		return o.againstIntent(reference)
	case !reference.isSound():
		return none
	case len(o.histories) == 0:
		return noHistory
	case len(o.histories) > 1:
		return splitHistory
	// Both have completed the sequence, so both have acknowledged all of its writes.
	case !hasAll(slices.Concat(o.histories[0].keys, o.undone), reference.histories[0].keys):
		return lostWrites
	case len(o.histories[0].hosts) < len(reference.histories[0].hosts):
		return idleMembers
	}
	return none
}

func hasAll(keys, others []string) bool {
	return !slices.ContainsFunc(others, func(key string) bool { return !slices.Contains(keys, key) })
}

// A difference is an ending that is meant to differ from etcd's. `docs/reference/differences.md` has the same list.
type difference struct {
	name, situation, etcd, oxetcd string
	applies                       func(ours, theirs outcome) bool
}

var differences = []difference{
	{
		name:      "old-quorum-wins",
		situation: "One member is restored alone under its former cluster ID, and a quorum of the old members runs or returns.",
		etcd:      "The restored member serves. The old members panic, or serve a second history.",
		oxetcd:    "The old members serve. The restored member keeps its data and waits until you stop them.",
		applies: func(ours, theirs outcome) bool {
			isSole := func(h history) bool { return h.hosts == ours.sole }
			return ours.soleGaveWay() && theirs.stuck == "" && slices.ContainsFunc(theirs.histories, isSole)
		},
	},
	{
		name:      "old-copy-waits",
		situation: "A member returns with a copy from when it was the only voter, while the others have a quorum.",
		etcd:      "The member can catch up.",
		oxetcd:    "The others serve. The member waits until you remove it and add it again.",
		applies: func(ours, theirs outcome) bool {
			return ours.soleGaveWay() && ours.against(theirs) == idleMembers
		},
	},
}

// soleGaveWay returns whether all members serve one history, except a sole voter with their cluster ID.
func (o outcome) soleGaveWay() bool {
	return o.isSound() && len(o.sole) == 1 && o.histories[0].hosts == without(o.running, o.sole)
}

// A verdict is one of these, or the name of a difference.
type verdict string

const (
	equal        verdict = "as good as etcd"
	better       verdict = "better than etcd"
	worse        verdict = "WORSE than etcd"
	bothUnsound  verdict = "not comparable: neither completes it with one history"
	sharedRace   verdict = "not comparable: both lose a race at similar rates"
	wrongRestore verdict = "WRONG restore of the backup"
	missedFault  verdict = "a fault did NOT STRIKE"
)

// A pair has a run on oxetcd and one on etcd.
type pair struct{ ours, theirs outcome }

// difference returns the name of the listed difference that applies, if one does.
func (p pair) difference() string {
	for _, d := range differences {
		if p.ours.intent == nil && p.ours.against(p.theirs) != harmedOriginal && d.applies(p.ours, p.theirs) {
			return d.name
		}
	}
	return ""
}

// shortfall returns how oxetcd did worse, apart from the listed differences.
func (p pair) shortfall() shortfall {
	if p.difference() != "" {
		return none
	}
	return p.ours.against(p.theirs)
}

type result struct {
	sequence sequence
	// The first runs. That of etcd is the reference for all others.
	pair
	repetitions []pair
}

func (r result) pairs() []pair { return append([]pair{r.pair}, r.repetitions...) }

func (r result) restoreFault() error {
	for _, p := range r.pairs() {
		if fault := p.ours.restoration.fault; fault != nil {
			return fault
		}
	}
	return nil
}

// missed returns the faults that have not struck, in any run of either server.
func (r result) missed() (faults []string) {
	for _, p := range r.pairs() {
		for _, fault := range p.ours.missed {
			faults = append(faults, "on oxetcd, "+fault)
		}
		for _, fault := range p.theirs.missed {
			faults = append(faults, "on etcd, "+fault)
		}
	}
	return faults
}

func (r result) verdict() verdict {
	switch {
	case r.restoreFault() != nil:
		return wrongRestore
	case r.missed() != nil:
		return missedFault
	case r.difference() != "":
		return verdict(r.difference())
	case r.shortfall() != none && r.isSharedRace():
		return sharedRace
	case r.shortfall() != none:
		return worse
	case r.ours.intent != nil && r.theirs.stuck == "":
		return r.verdictOnIntent()
	case r.ours.isSound() && r.theirs.against(r.ours) != none:
		return better
	case !r.theirs.isSound():
		return bothUnsound
	}
	return equal
}

// isComparable does not need etcd to serve if the sequence states the intended data.
func (r result) isComparable() bool {
	return (r.theirs.isSound() || r.theirs.intent != nil && r.theirs.stuck == "") && r.verdict() != sharedRace
}

func (r result) String() string {
	text := fmt.Sprintf("%s: %s", r.sequence.name, r.verdict())
	if r.verdict() == equal {
		return text
	}

	text += fmt.Sprintf("\n  -replay '%s'", r.sequence)
	for _, p := range r.pairs() {
		text += fmt.Sprintf("\n  oxetcd: %s\n  etcd:   %s", p.ours, p.theirs)
	}
	if ours, theirs := r.repeatedShortfalls(); r.repetitions != nil {
		text += fmt.Sprintf("\n  of %d repetitions, oxetcd lost %d and etcd %d", len(r.repetitions), len(ours), len(theirs))
	}
	if fault := r.restoreFault(); fault != nil {
		text += fmt.Sprint("\n  backup: ", fault)
	}
	return text
}

// judge returns the reasons for which the run fails.
func judge(results []result) (problems []string) {
	for _, r := range results {
		switch r.verdict() {
		case wrongRestore:
			problems = append(problems, fmt.Sprintf("%s: %v", r.sequence.name, r.restoreFault()))
		case missedFault:
			problems = append(problems, fmt.Sprintf("%s: %s", r.sequence.name, strings.Join(r.missed(), "; ")))
		case worse:
			problems = append(problems, fmt.Sprintf("%s: %s", r.sequence.name, r.shortfall()))
		}
	}

	if compared := countComparable(results); compared == 0 || 3*compared < 2*len(results) {
		problems = append(problems, fmt.Sprintf("only %d of %d sequences were comparable: expected two thirds", compared, len(results)))
	}
	return problems
}

func countComparable(results []result) (count int) {
	for _, r := range results {
		if r.isComparable() {
			count++
		}
	}
	return count
}

// fullSample is the number of sequences from which chance does not excuse too few comparable ones.
const fullSample = 60

// furtherSeeds returns how many comparable sequences a small run lacks, if that is its only problem
// and a full sample can still have enough.
func furtherSeeds(results []result) int {
	lacking := 2*len(results) - 3*countComparable(results)
	if lacking <= 0 || len(results)+lacking > fullSample || len(judge(results)) > 1 {
		return 0
	}
	return lacking
}

func usedAllowances(results []result) (used []allowance) {
	for _, r := range results {
		for _, p := range r.pairs() {
			used = slices.Concat(used, p.ours.allowed, p.theirs.allowed)
		}
	}
	return used
}

// printVerdicts counts the verdicts, including the differences that never applied.
func printVerdicts(out io.Writer, results []result) {
	counts := map[verdict]int{}
	for _, r := range results {
		counts[r.verdict()]++
	}
	verdicts := []verdict{equal, better, worse, wrongRestore, missedFault, bothUnsound, sharedRace}
	for _, d := range differences {
		verdicts = append(verdicts, verdict(d.name))
	}
	verdicts = append(verdicts, refuses, lags, sameOther, bothRefuse)

	table := launcher.NewTable(out, launcher.Left("Verdict or listed difference"), launcher.Right("Sequences"))
	for _, v := range verdicts {
		table.Row(string(v), fmt.Sprint(counts[v]))
	}
}

// printRestores counts the right restores of first runs, by the ambiguity that allowed them to ask.
func printRestores(out io.Writer, results []result) {
	counts := map[ambiguity]int{}
	for _, r := range results {
		switch found := r.ours.restoration; {
		case !found.wasTried || found.fault != nil:
		case found.hasAsked:
			counts[r.sequence.ambiguity()]++
		default:
			counts[unambiguous]++
		}
	}

	table := launcher.NewTable(out, launcher.Left("Restore of the backup"), launcher.Right("Sequences"))
	table.Row("had the latest state at once", fmt.Sprint(counts[unambiguous]))
	for _, a := range ambiguities {
		table.Row(fmt.Sprint("asked for a timeline after ", a), fmt.Sprint(counts[a]))
	}
}
