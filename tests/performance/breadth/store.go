// How a store is filled, and the requests that many groups send to it.

package main

import (
	"math/rand/v2"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

// batch is the number of keys that a fill writes in one revision.
const batch = 100

// store describes what the fills have written.
type store struct {
	fills int
	// firstValue is the current value of key(0), and oldValue the one at the old revision.
	firstValue, oldValue string
	// The revisions before, between and after the two fills of twoVersions.
	empty, old, latest int64
}

// fill writes a new value to the keys with the numbers from 0 to count-1.
func (b *bed) fill(count int, valueOf func(seed int) string, options ...clientv3.OpOption) {
	b.store.fills++
	firstSeed := b.store.fills * count
	b.store.firstValue = valueOf(firstSeed)

	order := rand.New(rand.NewPCG(uint64(b.store.fills), 2)).Perm(count)
	writers := 4
	if input.ascending {
		slices.Sort(order)
		writers = 1
	}
	b.putAll(writers, count, func(at int) clientv3.Op {
		return clientv3.OpPut(key(order[at]), valueOf(firstSeed+order[at]), options...)
	})
}

// putAll sends the operations in batches.
func (b *bed) putAll(writers, count int, op func(int) clientv3.Op) {
	step.Parallel(writers, (count+batch-1)/batch, func(number int) {
		first := number * batch
		ops := times(min(batch, count-first), func(at int) clientv3.Op { return op(first + at) })
		step.Must(b.Txn(b.ctx).Then(ops...).Commit())
	})
}

func oneVersion(b *bed) { b.fill(b.n, value) }

func twoVersions(b *bed) {
	b.store.empty = b.revision()
	oneVersion(b)
	b.store.old = b.revision()
	b.store.oldValue = b.store.firstValue
	oneVersion(b)
	b.store.latest = b.revision()
}

func (b *bed) revision() int64 { return step.Must(b.Get(b.ctx, "ready")).Header.Revision }

func (b *bed) count(client *clientv3.Client, prefix string, options ...clientv3.OpOption) int {
	options = append(options, clientv3.WithPrefix(), clientv3.WithCountOnly())
	return int(step.Must(client.Get(b.ctx, prefix, options...)).Count)
}

func (b *bed) putFirst(client *clientv3.Client, value string) {
	step.Must(client.Put(b.ctx, key(0), value))
	b.store.firstValue = value
}

func (b *bed) getFirst(client *clientv3.Client, options ...clientv3.OpOption) {
	b.expectFirst(step.Must(client.Get(b.ctx, key(0), options...)).Kvs, 1)
}

// expectFirst checks the number of keys, and that they begin with the current key(0).
func (b *bed) expectFirst(kvs []*mvccpb.KeyValue, count int) {
	expect("the number of keys", len(kvs), count)
	expect("the first key", string(kvs[0].Key), key(0))
	step.Require(string(kvs[0].Value) == b.store.firstValue, "the first key has the value %.100q", kvs[0].Value)
}

func putOne(b *bed) { b.putFirst(b.Client, value(0)) }
func getOne(b *bed) { b.getFirst(b.Client) }

// list reads the prefix, and expects so many keys.
func (b *bed) list(count int, options ...clientv3.OpOption) []*mvccpb.KeyValue {
	kvs := step.Must(b.Get(b.ctx, prefix, append([]clientv3.OpOption{clientv3.WithPrefix()}, options...)...)).Kvs
	expect("the number of keys", len(kvs), count)
	return kvs
}

func listAll(b *bed) { b.expectFirst(b.list(b.n), b.n) }
