// Cases in which members get no requests, and those that inspect a crowded member afterwards.

package main

import (
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

var idleGroups = []group{
	{name: "idle-1", idles: true, cases: []testCase{once("20 s", idle)}},
	{name: "idle-3", idles: true, members: 3, cases: []testCase{once("20 s", idle)}},
	{name: "idle-full", idles: true, n: 1000, fill: fillEverything, cases: []testCase{
		once("20 s with N keys, leases and watchers", idle),
	}},
	{name: "crowd", idles: true, n: 2000, configure: withConsole, fill: fillCrowd, cases: slices.Concat(
		[]testCase{
			once("20 s with N leases and watch streams", idle),
			reads("metrics", constant, 20, page("/metrics", "# TYPE")),
		},
		own(
			reads("top", constant, 3, ctlPrints("127.0.0.1", "top")),
			reads("doctor --skip-hashes", constant, 3, ctlPrints("members are serving", "doctor", "--skip-hashes")),
			reads("console leases, one page", constant, 5, console("leases", "leases")),
			reads("console watchers", linear, 5, console("watchers", "watchers")),
		),
	)},
}

func idle(b *bed) {
	b.yield()
	time.Sleep(20 * time.Second)
}

func fillEverything(b *bed) {
	oneVersion(b)
	grantAll(b)
	watchers(oneStream, key)(b)
}

func fillCrowd(b *bed) {
	grantAll(b)
	step.Parallel(32, b.n, func(at int) {
		step.Must(b.Put(b.ctx, key(at), "v", clientv3.WithLease(clientv3.LeaseID(firstLease+at))))
	})
	watchers(ownStream, key)(b)
}
