// The verdict on a sequence that states which data the operator wants.

package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
)

// An intent is the data that the operator wants to be served.
type intent struct {
	keys []string
	// Whether it was copied from the `db` of a reversible member, which lacks recent writes.
	mayLag    bool
	mustServe bool
}

const (
	otherData       shortfall = "other data than the intended is served"
	improperRefusal shortfall = "a member refuses without a cause, or has not kept its files"
)

const (
	refuses    verdict = "refuses with a cause, where etcd serves"
	lags       verdict = "the copy of a reversible member's db lags"
	sameOther  verdict = "both serve the same data, but not the intended"
	bothRefuse verdict = "neither serves the intended data"
)

func (i *intent) isMetBy(h history) bool { return slices.Equal(h.keys, i.keys) }

func (i *intent) explainsLag(h history) bool {
	return i.mayLag && h.keys != nil && hasAll(i.keys, h.keys) && !i.isMetBy(h)
}

// hostsWhere returns the hosts of the histories that pass the test.
func (o outcome) hostsWhere(test func(history) bool) (hosts string) {
	for _, h := range o.histories {
		if test(h) {
			hosts += h.hosts
		}
	}
	return sorted(hosts)
}

func (o outcome) idleHosts() string {
	return without(o.running, o.hostsWhere(func(history) bool { return true }))
}

// againstIntent accepts other data only if the reference serves the same keys, as one history.
func (o outcome) againstIntent(reference outcome) shortfall {
	if len(o.histories) > 1 {
		return splitHistory
	}
	for _, h := range o.histories {
		isShared := slices.ContainsFunc(reference.histories, func(other history) bool { return slices.Equal(h.keys, other.keys) })
		if !o.intent.isMetBy(h) && !o.intent.explainsLag(h) && !isShared {
			return otherData
		}
	}

	for _, host := range each(reference.hostsWhere(o.intent.isMetBy)) {
		switch {
		case !strings.Contains(o.idleHosts(), host):
		case o.intent.mustServe:
			return idleMembers
		case !o.refusals[host].isProper():
			return improperRefusal
		}
	}
	return none
}

// verdictOnIntent classifies a pair without a shortfall.
func (p pair) verdictOnIntent() verdict {
	i := p.ours.intent
	ours, theirs := p.ours.hostsWhere(i.isMetBy), p.theirs.hostsWhere(i.isMetBy)
	switch {
	case p.ours.hostsWhere(i.explainsLag) != "":
		return lags
	case ours == "" && p.ours.histories != nil:
		return sameOther
	case without(theirs, ours) != "":
		return refuses
	case ours == "":
		return bothRefuse
	case ours != theirs || len(p.theirs.histories) > 1:
		return better
	}
	return equal
}

// printDiffering lists the sequences in which the servers' hosts do not serve the same keys.
func printDiffering(out io.Writer, results []result) {
	table := launcher.NewTable(out, launcher.Left("Differing sequence"), launcher.Left("Verdict"),
		launcher.Left("Actions"), launcher.Left("oxetcd"), launcher.Left("etcd"))
	isSame := func(a, b history) bool { return a.hosts == b.hosts && slices.Equal(a.keys, b.keys) }
	for _, r := range results {
		if r.ours.done != r.theirs.done || !slices.EqualFunc(r.ours.histories, r.theirs.histories, isSame) {
			table.Row(r.sequence.name, string(r.verdict()), fmt.Sprintf("`%s`", r.sequence), r.ours.service(), r.theirs.service())
		}
	}
}
