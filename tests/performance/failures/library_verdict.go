// What it means that oxetcd does worse than etcd.
//
// Wherever a server can prevent a kind of harm, oxetcd must show none, whatever etcd shows. Where a
// library causes it on any server, by chance, the totals of all rounds are compared. One blow often
// harms many clients at once, so a clear excess is measured again. It fails once oxetcd has done
// worse in four rounds, and passes once it has not in two.

package main

import (
	"fmt"
	"log"
	"math"
)

const (
	worseRoundsToFail  = 4
	otherRoundsToPass  = 2
	brokenRoundsToFail = 3
)

type libraryRow struct {
	library     library
	credentials credentials
	failure     failure
	// rounds has the result of each round on each server, by the server's name.
	rounds []map[string]cell
}

func (r libraryRow) String() string {
	return r.library.name + "-" + r.credentials.name + "-" + r.failure.name
}

// total sums a value over the rounds that were measured on a server.
func (r libraryRow) total(server string, value func(cell) int) (sum int) {
	for _, cells := range r.rounds {
		if c, ran := cells[server]; ran && c.broken == "" {
			sum += value(c)
		}
	}
	return sum
}

// An excuse is a use of an allowance.
type excuse struct {
	allowance, subject string
	count              int
}

type verdict struct {
	problems []string
	// suspicions need another round.
	suspicions []string
	excuses    []excuse
}

// judge measures a scenario, and does so again while a suspicion stands. It returns all rounds.
func judge(measure func(attempt int) []libraryRow) ([]libraryRow, verdict) {
	rows := measure(1)
	for attempt := 2; ; attempt++ {
		var v verdict
		for _, r := range rows {
			v.inspect(r)
		}
		if len(v.suspicions) == 0 || len(v.problems) > 0 {
			return rows, v
		}

		log.Printf("round %d is needed for %s", attempt, v.suspicions[0])
		for n, r := range measure(attempt) {
			rows[n].rounds = append(rows[n].rounds, r.rounds...)
		}
	}
}

func (v *verdict) inspect(r libraryRow) {
	v.inspectMeasurements(r)
	for h := range harms {
		ours := r.total("oxetcd", func(c cell) int { return c.harm[h] })
		if ours == 0 {
			continue
		}
		if allowance := r.allowance(h); allowance != "" {
			v.excuses = append(v.excuses, excuse{allowance, r.String(), ours})
			v.compareHarm(r, h)
		} else {
			v.problems = append(v.problems, fmt.Sprintf("%s: %v: %d on oxetcd, expected none", r, h, ours))
		}
	}
}

func (v *verdict) inspectMeasurements(r libraryRow) {
	var broken []string
	for _, cells := range r.rounds {
		if why := cells["oxetcd"].broken; why != "" {
			v.problems = append(v.problems, fmt.Sprintf("%s: oxetcd was not measured: %s", r, why))
		}
		if why := cells["etcd"].broken; why != "" {
			broken = append(broken, fmt.Sprintf("%s: etcd was not measured: %s", r, why))
		}
	}

	switch {
	case len(broken) >= brokenRoundsToFail:
		v.problems = append(v.problems, broken...)
	case len(broken) == len(r.rounds):
		v.suspicions = append(v.suspicions, broken...)
	case len(broken) > 0:
		v.excuses = append(v.excuses, excuse{etcdNotMeasured, r.String(), len(broken)})
	}
}

// compareHarm judges the rounds that were measured on both servers.
func (v *verdict) compareHarm(r libraryRow, h harm) {
	var ours, theirs, rounds, worse int
	for _, cells := range r.rounds {
		if etcd, ran := cells["etcd"]; ran && etcd.broken == "" {
			ours += cells["oxetcd"].harm[h]
			theirs += etcd.harm[h]
			rounds++
			if cells["oxetcd"].harm[h] > etcd.harm[h] {
				worse++
			}
		}
	}

	subject := fmt.Sprintf("%s: %d %v on oxetcd and %d on etcd, with more in %d of %d rounds", r, ours, h, theirs, worse, rounds)
	switch {
	case ours <= theirs:
	case !clearlyExceeds(ours, theirs):
		v.excuses = append(v.excuses, excuse{smallExcess, subject, ours - theirs})
	case worse >= worseRoundsToFail:
		v.problems = append(v.problems, subject)
	case rounds-worse >= otherRoundsToPass:
		v.excuses = append(v.excuses, excuse{singleBlow, subject, ours - theirs})
	default:
		v.suspicions = append(v.suspicions, subject)
	}
}

// clearlyExceeds reports whether the difference reaches two standard deviations of that between two
// Poisson counts.
func clearlyExceeds(ours, theirs int) bool {
	return float64(ours-theirs) >= 2*math.Sqrt(float64(ours+theirs))
}
