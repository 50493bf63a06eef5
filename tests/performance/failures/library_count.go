// What a worker's record says about the state of its clients, and about the harm that they suffered.

package main

import (
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

type harm int

const (
	// One call of put was applied more than once.
	duplicateWrites harm = iota
	// A watch skipped events, or fell silent without an error. A gap counts once, however long it is.
	watchesWithGaps
	// The library gave up a watch.
	endedWatches
	// The library gave up a lease, or no longer renews it.
	lostLeases
	harms
)

func (h harm) String() string {
	return [harms]string{"duplicate writes", "watches that missed events", "ended watches", "lost leases"}[h]
}

// A cell is the result of one library in one round.
type cell struct {
	// broken says why the round was not measured.
	broken                     string
	harm                       [harms]int
	missedEvents               int
	writes, succeeded, watches int
	// causes counts the errors that ended watches and leases.
	causes map[string]int
}

func (c cell) String() string {
	if c.broken != "" {
		return "not measured: " + c.broken
	}
	text := fmt.Sprintf("%d of %d writes succeeded, %d watches", c.succeeded, c.writes, c.watches)
	for h := range harms {
		if c.harm[h] > 0 {
			text += fmt.Sprintf(", %d %v", c.harm[h], h)
		}
	}
	for cause, count := range c.causes {
		text += fmt.Sprintf("\n    %d times: %s", count, cause)
	}
	return text
}

func every[T any](items map[string]T, condition func(T) bool) bool {
	for _, item := range items {
		if !condition(item) {
			return false
		}
	}
	return true
}

func (w *worker) hasLeases() bool {
	return every(w.clients, func(c *client) bool { return !c.renewed.IsZero() })
}

func (w *worker) isHealthy() bool {
	return every(w.clients, func(c *client) bool { return !c.wrote.IsZero() }) &&
		every(w.watches, func(w *watch) bool { return w.latest > 0 || w.ended != "" })
}

// hasRecovered reports whether every client has written since then, and has renewed or lost its lease.
func (w *worker) hasRecovered(healed time.Time) bool {
	return every(w.clients, func(c *client) bool { return c.wrote.After(healed) && (c.lost != "" || c.renewed.After(healed)) })
}

func (w *worker) hasSeen(revision int64) bool {
	return every(w.watches, func(w *watch) bool { return w.ended != "" || w.latest >= revision })
}

func (w *worker) hasAllOutcomes() bool {
	return every(w.writes, func(w *write) bool { return !w.answered.IsZero() })
}

// count compares the record with the keys in the cluster.
func (w *worker) count(written, feed []*mvccpb.KeyValue, healed, listed time.Time) cell {
	if every(w.clients, func(c *client) bool { return !c.wrote.After(healed) }) {
		return cell{broken: "no write succeeded after the fault"}
	}
	result := cell{writes: len(w.writes), watches: len(w.watches), causes: map[string]int{}}
	versions := versionsOf(written)
	for key, write := range w.writes {
		if write.succeeded && write.answered.Before(listed) {
			result.succeeded++
			if versions[key] == 0 {
				return cell{broken: "the successful write of " + key + " is missing"}
			}
		}
		if versions[key] > 1 {
			result.harm[duplicateWrites]++
			fmt.Fprintln(w.log, write.ordered.Format("15:04:05.000"), "ordered", key, "which has version", versions[key])
		}
	}
	for name, watch := range w.watches {
		if missed := watch.missed(feed); missed > 0 {
			result.harm[watchesWithGaps]++
			result.missedEvents += missed
			fmt.Fprintln(w.log, "watch", name, "missed", missed, "events, and its latest has revision", watch.latest)
		}
		if watch.ended != "" {
			result.harm[endedWatches]++
			result.causes[watch.ended]++
		}
	}
	for _, c := range w.clients {
		if c.lost != "" {
			result.harm[lostLeases]++
			result.causes[c.lost]++
		} else if !c.renewed.After(healed) {
			result.harm[lostLeases]++
			result.causes["lease no longer renewed"]++
		}
	}
	return result
}

// missed counts the events that the application was led to believe did not happen.
func (w *watch) missed(feed []*mvccpb.KeyValue) (count int) {
	for _, kv := range feed {
		if !w.seen[kv.CreateRevision] && (w.ended == "" || kv.CreateRevision < w.latest) {
			count++
		}
	}
	return count
}
