// Everything that the verdict lets pass.

package main

// The allowances for a comparison with etcd.
const (
	// oxetcd had more of a library's harm than etcd, by less than two standard deviations.
	smallExcess = "small-excess"
	// It had clearly more in total, but no more than etcd in two rounds.
	singleBlow = "single-blow"
	// A round could not be measured on etcd, and was repeated.
	etcdNotMeasured = "etcd-not-measured"
)

// A libraryHarm is one that a library can cause on a server that does all it can.
type libraryHarm struct {
	name, library string
	harm          harm
	applies       func(row) bool
}

var libraryHarms = []libraryHarm{
	// It repeats a write whose connection broke or that timed out.
	{"node-repeats-write", "node", duplicateWrites, always},
	// They resume from the header of the response that created the watch, which precedes its backlog.
	{"node-skips-backlog", "node", watchesWithGaps, always},
	{"jetcd-skips-backlog", "jetcd", watchesWithGaps, always},
	// It gives up a watch if a login fails, or if the socket closes while it writes.
	{"jetcd-ends-watch", "jetcd", endedWatches, func(r row) bool { return r.credentials.logsIn || r.fault.kills }},
	// They give up a watch whose token is refused.
	{"go-ends-watch", "go", endedWatches, losesTokens},
	{"node-ends-watch", "node", endedWatches, losesTokens},
	// It may never complete another call once its token is refused.
	{"node-stops-renewing", "node", lostLeases, losesTokens},
}

func always(row) bool { return true }

// losesTokens reports whether a member is killed, and so forgets the tokens that it knew.
func losesTokens(r row) bool { return r.credentials.logsIn && r.fault.kills }

// allowance returns the name under which oxetcd may show the harm, or "" if it must show none.
func (r row) allowance(h harm) string {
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
	return append(names, smallExcess, singleBlow, etcdNotMeasured)
}
