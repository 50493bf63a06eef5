// Cases with three members, whose costs are added up.

package main

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

// The large put has at most 1.5 MB.
var threeGroup = group{name: "three", n: 4000, maxN: 6000, members: 3, fill: oneVersion, cases: []testCase{
	reads("get on the leader", constant, 300, getOne),
	reads("get on a follower", constant, 300, func(b *bed) { b.getFirst(b.follower()) }),
	reads("whole prefix on a follower", linear, 20, func(b *bed) {
		b.expectFirst(step.Must(b.follower().Get(b.ctx, prefix, clientv3.WithPrefix())).Kvs, b.n)
	}),
	writes("put on the leader", constant, 500, putOne),
	writes("put on a follower", constant, 500, func(b *bed) { b.putFirst(b.follower(), value(0)) }),
	writes("put of 25N bytes", linear, 200, func(b *bed) { step.Must(b.Put(b.ctx, "big", input.value(0, 25*b.n))) }),
	writes("put with a watcher on a follower", constant, 500, notifyOne).after(func(b *bed) {
		b.countEvents(b.follower().Ctx(), b.follower(), key(0))
	}),
}}

func (b *bed) follower() *clientv3.Client { return b.cluster.Others(b.member)[0].Client }
