// Compactions next to keys that do not change, like the pods of a large cluster.

package main

import (
	"math/rand/v2"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

var unchanged = dimension{name: "unchanged", n: 25_000, unit: 100, fill: storePods, operations: []operation{
	{"compaction of 1,000 versions", constant, compactionAfter(func(m *member) {
		for range 10 {
			m.transact(0, batch, putter(watchedKey))
		}
	})},
	{"compaction after scattered updates of 1%", linear, compactionAfter(func(m *member) {
		numbers := rand.New(rand.NewPCG(uint64(m.revision()), 0)).Perm(m.n)
		m.load(0, m.n/100, batch, func(at int) clientv3.Op { return putPod(numbers[at]) })
	})},
}}

// putPod puts 2 kB, of which half can be compressed.
func putPod(number int) clientv3.Op {
	return clientv3.OpPut(nodeKey(number), noise(number, 1000)+strings.Repeat("fieldsV1", 125))
}

// storePods ends with the first compaction, which reads all rows.
func storePods(m *member) {
	m.load(0, m.n, batch, putPod)
	compactAll(m)
}

func compactAll(m *member) {
	step.Must(m.Client.Compact(m.ctx, m.revision(), clientv3.WithCompactPhysical()))
	m.settle()
}

// compactionAfter measures the median CPU time of compactions that each follow these writes.
func compactionAfter(write func(*member)) func(*member) []reading {
	return func(m *member) []reading {
		var times []reading
		for range 5 {
			write(m)
			m.settle()

			before := m.CPU()
			compactAll(m)
			times = append(times, milliseconds(cpuTime, m.CPU()-before))
		}
		expect("the count", m.count(nodes), m.n)
		return []reading{median(times)}
	}
}
