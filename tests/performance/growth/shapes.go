// The shapes of an old store, and how one is filled.

package main

import (
	"cmp"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	nodes = "/nodes/"
	// The number of watchers that resume, each of which has its own key.
	watchers = 1000
	// The number of puts to the last keys that follow the n others.
	recentPuts = 2000
)

func nodeKey(number int) string       { return fmt.Sprintf("%s%08d", nodes, number) }
func watchedPrefix(number int) string { return fmt.Sprintf("/watched/%04d/", number) }
func watchedKey(number int) string    { return watchedPrefix(number) + "value" }

// A shape describes n puts under the prefix nodes.
type shape struct {
	// The puts go to this many keys in turn, or each to a new key if it is 0.
	keys       int
	valueBytes int
	// Whether all keys but the last batch are then deleted.
	deleted bool
}

var (
	heartbeats = shape{keys: 1000, valueBytes: 64}
	documents  = shape{keys: 1000, valueBytes: 1000}

	shapes = []dimension{
		shape{keys: 100, valueBytes: 64}.dimension("versions-100", 340_000),
		heartbeats.dimension("versions-1000", 340_000),
		// A transaction cannot put a key twice, so this store takes much longer for each version.
		shape{keys: 1, valueBytes: 64}.dimension("versions-1", 30_000),
		shape{valueBytes: 64, deleted: true}.dimension("tombstones", 30_000),
		shape{valueBytes: 64}.dimension("keys", 30_000),
		documents.dimension("history", 20_000),
	}
	largeHistory = documents.dimension("history-2gb", 200_000)
)

// A store is what the operations know about a filled shape.
type store struct {
	// The keys with the numbers from firstLive to keys-1 exist.
	firstLive, keys int
	// The revisions before the n puts, after half of them, before the recent puts and after those.
	// Every watched key changes once up to begin, and once after end.
	begin, middle, recent, end int64
}

func (s store) live() int { return s.keys - s.firstLive }

// hotKey exists, and no key has more versions.
func (s store) hotKey() string { return nodeKey(s.keys - 1) }

// jobPrefix is empty between operations, and next to the hot key.
func (s store) jobPrefix(number int) string { return fmt.Sprintf("%s/%03d/", s.hotKey(), number) }
func (s store) jobKey(number int) string    { return s.jobPrefix(number) + "job" }

func (s shape) dimension(name string, n int) dimension {
	// A request for a range touches its keys, including the deleted ones, but not their old versions.
	ranges := constant
	if s.keys == 0 {
		ranges = linear
	}
	return dimension{name: name, n: n, unit: 2 * max(s.keys, batch), fill: s.fill, operations: storeOperations(ranges),
		flags: []string{fmt.Sprint("--quota-backend-bytes=", 8<<30)}}
}

func (s shape) put(number int) clientv3.Op {
	key := number
	if s.keys > 0 {
		key %= s.keys
	}
	return clientv3.OpPut(nodeKey(key), noise(number, s.valueBytes))
}

func (s shape) fill(m *member) {
	keys := cmp.Or(s.keys, m.n)
	length := min(keys, batch)
	m.load(0, watchers, batch, putter(watchedKey))
	m.store = store{keys: keys, begin: m.revision()}

	m.load(0, m.n/2, length, s.put)
	m.store.middle = m.revision()
	m.load(m.n/2, m.n, length, s.put)

	if s.deleted {
		m.store.firstLive = keys - batch
		m.load(0, m.store.firstLive, batch, func(number int) clientv3.Op { return clientv3.OpDelete(nodeKey(number)) })
	}

	m.store.recent = m.revision()
	m.load(0, recentPuts, length, func(number int) clientv3.Op { return s.put(keys - 1 - number%length) })
	m.store.end = m.revision()
	m.load(0, watchers, batch, putter(watchedKey))

	// Otherwise, only the smaller store would still have its whole history in memory.
	m.settle()
	m.stop()
	m.start()
}
