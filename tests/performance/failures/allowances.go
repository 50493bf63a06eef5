// Everything that the verdict lets pass.

package main

// The allowances for a comparison with etcd.
const (
	smallExcess     = "small-excess"
	singleBlow      = "single-blow"
	etcdNotMeasured = "etcd-not-measured"
)

var comparisonRules = []struct{ name, rule string }{
	{smallExcess, "oxetcd had more of a library's harm than etcd, by less than two standard deviations."},
	{singleBlow, "oxetcd had clearly more in total, but no more than etcd in two rounds."},
	{etcdNotMeasured, "A round could not be measured on etcd, and was repeated."},
}

// A libraryHarm is one that a library can cause on a server that does all it can.
type libraryHarm struct {
	name, library string
	harm          harm
	applies       func(libraryRow) bool
	rule          string
}

var libraryHarms = []libraryHarm{
	{"node-repeats-write", "node", duplicateWrites, always,
		"Node's `etcd3` repeats a write whose connection broke or that timed out."},
	{"node-skips-backlog", "node", watchesWithGaps, always,
		"Node's `etcd3` resumes a watch from the header of the response that created it, which precedes its backlog."},
	{"jetcd-skips-backlog", "jetcd", watchesWithGaps, always,
		"jetcd resumes a watch from the header of the response that created it, which precedes its backlog."},
	{"jetcd-ends-watch", "jetcd", endedWatches, func(r libraryRow) bool { return r.credentials.logsIn || r.failure.kills },
		"jetcd gives up a watch if a login fails, or if a killed member's socket closes while it writes."},
	{"go-ends-watch", "go", endedWatches, losesTokens,
		"The Go client gives up a watch whose token is refused after a member was killed."},
	{"node-ends-watch", "node", endedWatches, losesTokens,
		"Node's `etcd3` gives up a watch whose token is refused after a member was killed."},
	{"node-stops-renewing", "node", lostLeases, losesTokens,
		"Node's `etcd3` may lose its leases, because it may never complete another call once its token is refused after a member was killed."},
}

func always(libraryRow) bool { return true }

// losesTokens reports whether a member is killed, and so forgets the tokens that it knew.
func losesTokens(r libraryRow) bool { return r.credentials.logsIn && r.failure.kills }

// allowance returns the name under which oxetcd may show the harm, or "" if it must show none.
func (r libraryRow) allowance(h harm) string {
	for _, known := range libraryHarms {
		if known.library == r.library.name && known.harm == h && known.applies(r) {
			return known.name
		}
	}
	return ""
}

func allowanceNames() (names []string) {
	for _, known := range libraryHarms {
		names = append(names, known.name)
	}
	for _, known := range comparisonRules {
		names = append(names, known.name)
	}
	return names
}
