// What it means that oxetcd does worse than etcd.
//
// Wherever a server can prevent a kind of harm, oxetcd must show none, whatever etcd shows.
// Where a library causes it on any server, by chance, oxetcd's count must not clearly exceed etcd's
// in each of three rounds.

package main

import (
	"fmt"
	"log"
	"math"
	"slices"
)

const attempts = 3

type row struct {
	library     library
	credentials credentials
	fault       fault
	// cells has the result on each server, by its name.
	cells map[string]cell
}

func (r row) String() string { return r.library.name + "-" + r.credentials.name + "-" + r.fault.name }

// libraryCauses reports whether the library can cause the harm on a server that does all it can.
func (r row) libraryCauses(h harm) bool {
	// A killed member forgets the tokens that it knew.
	losesTokens := r.credentials.logsIn && r.fault.kills
	switch name := r.library.name; h {
	case duplicateWrites:
		// It repeats a write whose connection broke or that timed out.
		return name == "node"
	case watchesWithGaps:
		// They resume from the header of the response that created the watch, which precedes its backlog.
		return name == "node" || name == "jetcd"
	case endedWatches:
		if name == "jetcd" {
			// It gives up a watch if a login fails, or if the socket closes while it writes.
			return r.credentials.logsIn || r.fault.kills
		}
		// They give up a watch whose token is refused.
		return losesTokens && (name == "go" || name == "node")
	case lostLeases:
		// It may never complete another call once its token is refused.
		return losesTokens && name == "node"
	}
	return false
}

// clearlyExceeds reports whether the difference is above two standard deviations of that between two
// Poisson counts. One blow often harms many clients at once, so a single round proves nothing.
func clearlyExceeds(ours, theirs int) bool {
	return float64(ours-theirs) > 2*math.Sqrt(float64(ours+theirs))
}

// A suspicion is a problem if every round raises it.
type suspicion struct{ subject, detail string }

func (r row) inspect() (problems []string, suspicions []suspicion) {
	ours, hasOurs := r.cells["oxetcd"]
	theirs, hasTheirs := r.cells["etcd"]
	if ours.broken != "" {
		return []string{fmt.Sprintf("%s: oxetcd was not measured: %s", r, ours.broken)}, nil
	}
	for h := range harms {
		subject := fmt.Sprintf("%s: %v", r, h)
		switch {
		case !r.libraryCauses(h) && ours.harm[h] > 0:
			problems = append(problems, fmt.Sprintf("%s: %d on oxetcd, expected none", subject, ours.harm[h]))
		case theirs.broken != "":
			// Such a round clears oxetcd of nothing.
			suspicions = append(suspicions, suspicion{subject, "etcd was not measured: " + theirs.broken})
		case hasOurs && hasTheirs && r.libraryCauses(h) && clearlyExceeds(ours.harm[h], theirs.harm[h]):
			suspicions = append(suspicions, suspicion{subject, fmt.Sprintf("%d on oxetcd and %d on etcd", ours.harm[h], theirs.harm[h])})
		}
	}
	return problems, suspicions
}

// judge measures a scenario, and does so again while a suspicion stands.
func judge(measure func(attempt int) []row) (problems []string) {
	var standing []suspicion
	for attempt := 1; attempt <= attempts; attempt++ {
		var raised []suspicion
		for _, r := range measure(attempt) {
			rowProblems, suspicions := r.inspect()
			problems = append(problems, rowProblems...)
			raised = append(raised, suspicions...)
		}
		standing = slices.DeleteFunc(raised, func(s suspicion) bool {
			return attempt > 1 && !slices.ContainsFunc(standing, func(earlier suspicion) bool { return earlier.subject == s.subject })
		})
		if len(standing) == 0 || len(problems) > 0 {
			return problems
		}
		log.Printf("round %d of %d leaves a suspicion: %s: %s", attempt, attempts, standing[0].subject, standing[0].detail)
	}
	for _, s := range standing {
		problems = append(problems, fmt.Sprintf("%s: in doubt for %d rounds, and in the last, %s", s.subject, attempts, s.detail))
	}
	return problems
}
