// Cases with transactions and large values.

package main

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

// A transaction has at most 128 operations.
var txnGroup = group{name: "txn", n: 12, maxN: 12, fill: func(b *bed) { b.fill(2000, value) }, cases: []testCase{
	writes("N compares and puts", linear, 300, func(b *bed) {
		b.transact(times(b.n, exists), func(at int) clientv3.Op { return clientv3.OpPut(key(at), value(at)) })
	}),
	writes("N puts with prev_kv", linear, 300, func(b *bed) {
		put := func(at int) clientv3.Op { return clientv3.OpPut(key(at), value(at), clientv3.WithPrevKV()) }
		expect("the previous key", string(b.transact(nil, put).Responses[0].GetResponsePut().PrevKv.Key), key(0))
	}),
	reads("N gets", linear, 300, rangesOf(1, func(at int) clientv3.Op { return clientv3.OpGet(key(at)) })),
	reads("N ranges of 10", linear, 300, rangesOf(10, func(at int) clientv3.Op {
		return clientv3.OpGet(key(10*at), clientv3.WithRange(key(10*at+10)))
	})),
	writes("nested N/3 deep", linear, 300, nest),
}}

// A request has at most 1.5 MiB.
var valueGroup = group{name: "value", n: 100_000, maxN: 150_000, cases: []testCase{
	writes("put text", linear, 200, func(b *bed) { b.putFirst(b.Client, jsonValue(0, b.n)) }).needed(),
	reads("get text", linear, 300, getOne),
	writes("put random bytes", linear, 200, func(b *bed) { b.putFirst(b.Client, randomValue(0, b.n)) }).needed(),
	reads("get random bytes", linear, 300, getOne),
}}

func exists(number int) clientv3.Cmp { return clientv3.Compare(clientv3.Version(key(number)), ">", 0) }

// transact sends N operations.
func (b *bed) transact(conditions []clientv3.Cmp, op func(int) clientv3.Op) *clientv3.TxnResponse {
	response := step.Must(b.Txn(b.ctx).If(conditions...).Then(times(b.n, op)...).Commit())
	expect("the number of responses", len(response.Responses), b.n)
	return response
}

func rangesOf(length int, op func(int) clientv3.Op) func(*bed) {
	return func(b *bed) {
		for _, response := range b.transact(nil, op).Responses {
			expect("the number of keys", len(response.GetResponseRange().Kvs), length)
		}
	}
}

func nest(b *bed) {
	op := clientv3.OpGet(key(0))
	for at := range max(b.n/3, 1) {
		op = clientv3.OpTxn([]clientv3.Cmp{exists(at)}, []clientv3.Op{clientv3.OpPut(key(at), "v"), op}, nil)
	}
	expect("the success", step.Must(b.Do(b.ctx, op)).Txn().Succeeded, true)
}
