// Whether oxetcd has done as well as etcd, and the differences that are intended.

package main

import (
	"fmt"
	"slices"
	"strings"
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
	case !reference.isSound():
		return none
	case len(o.histories) == 0:
		return noHistory
	case len(o.histories) > 1:
		return splitHistory
	// Both have completed the sequence, so both have acknowledged all of its writes.
	case !o.histories[0].hasKeysOf(reference.histories[0]):
		return lostWrites
	case len(o.histories[0].hosts) < len(reference.histories[0].hosts):
		return idleMembers
	}
	return none
}

func (h history) hasKeysOf(other history) bool {
	return !slices.ContainsFunc(other.keys, func(key string) bool { return !slices.Contains(h.keys, key) })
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
	equal       verdict = "as good as etcd"
	better      verdict = "better than etcd"
	worse       verdict = "WORSE than etcd"
	bothUnsound verdict = "not comparable: neither completes it with one history"
	etcdVaries  verdict = "not comparable: etcd failed alike in a repetition"
)

// etcdRunsMax limits the runs of one sequence on etcd. Where two histories meet, the ending can depend on a
// race, so a shortfall counts only if etcd never has it. oxetcd never gets a second run.
// A race that both servers lose in a quarter of their runs then fails less than 1% of its sequences.
const etcdRunsMax = 13

type result struct {
	sequence sequence
	ours     outcome
	// The first is the reference, and the others are its repetitions.
	theirs []outcome
}

func (r result) reference() outcome { return r.theirs[0] }

func (r result) verdict() verdict {
	theirs := r.reference()
	found := r.ours.against(theirs)
	for _, d := range differences {
		if found != harmedOriginal && d.applies(r.ours, theirs) {
			return verdict(d.name)
		}
	}

	switch {
	case found != none && slices.ContainsFunc(r.theirs[1:], r.fallsShortAlike):
		return etcdVaries
	case found != none:
		return worse
	case r.ours.isSound() && theirs.against(r.ours) != none:
		return better
	case !theirs.isSound():
		return bothUnsound
	}
	return equal
}

// fallsShortAlike returns whether a repetition on etcd has oxetcd's shortfall, and is no better otherwise.
func (r result) fallsShortAlike(repetition outcome) bool {
	return repetition.against(r.reference()) == r.ours.against(r.reference()) && r.ours.against(repetition) == none
}

func (r result) isComparable() bool { return r.reference().isSound() && r.verdict() != etcdVaries }

func (r result) String() string {
	text := fmt.Sprintf("%s: %s", r.sequence.name, r.verdict())
	if r.verdict() == equal {
		return text
	}

	text += fmt.Sprintf("\n  -replay '%s'\n  oxetcd: %s", r.sequence, r.ours)
	for _, theirs := range r.theirs {
		text += fmt.Sprint("\n  etcd:   ", theirs)
	}
	return text
}

// judge returns the reasons for which the run fails.
func judge(results []result) (problems []string) {
	compared := 0
	for _, r := range results {
		if r.isComparable() {
			compared++
		}
		if r.verdict() == worse {
			problems = append(problems, fmt.Sprintf("%s: %s", r.sequence.name, r.ours.against(r.reference())))
		}
	}

	if compared == 0 || 3*compared < 2*len(results) {
		problems = append(problems, fmt.Sprintf("only %d of %d sequences were comparable: expected two thirds", compared, len(results)))
	}
	return problems
}

// table counts the verdicts, including the differences that never applied.
func table(results []result) string {
	counts := map[verdict]int{}
	for _, r := range results {
		counts[r.verdict()]++
	}
	verdicts := []verdict{equal, better, worse, bothUnsound, etcdVaries}
	for _, d := range differences {
		verdicts = append(verdicts, verdict(d.name))
	}

	rows := []string{"| Verdict or listed difference | Sequences |", "|---|--:|"}
	for _, v := range verdicts {
		rows = append(rows, fmt.Sprintf("| %s | %d |", v, counts[v]))
	}
	return strings.Join(rows, "\n")
}
