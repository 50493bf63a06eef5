// Cases with leases, and with the locks and elections that are built on them.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"oxetcd/tests/launcher/step"
)

const (
	firstLease = 1
	longTTL    = 3600
	lockName   = "/lock"
)

var leaseGroup = group{name: "lease", n: 1000, cases: []testCase{
	writesOnce("grant N", grantAll).needed(),
	reads("renew N on one stream", linear, 10, renewAll),
	reads("renew once", constant, 300, func(b *bed) {
		expect("the TTL", step.Must(b.KeepAliveOnce(b.ctx, firstLease)).TTL, longTTL)
	}),
	reads("list", linear, 100, func(b *bed) { expect("the number of leases", len(step.Must(b.Leases(b.ctx)).Leases), b.n) }),
	reads("time to live", constant, 300, func(b *bed) {
		expect("the TTL", step.Must(b.TimeToLive(b.ctx, firstLease)).GrantedTTL, longTTL)
	}).after(attachAll).needed(),
	reads("time to live with N keys", linear, 100, func(b *bed) {
		expect("the number of keys", len(step.Must(b.TimeToLive(b.ctx, firstLease, clientv3.WithAttachedKeys())).Keys), b.n)
	}),
	writesOnce("revoke with N keys", func(b *bed) {
		step.Must(b.Revoke(b.ctx, firstLease))
		expect("the number of keys", step.Must(b.Get(b.ctx, key(0))).Count, 0)
	}),
	writesOnce("grant, attach and expire N", expireAll),
}}

var lockGroup = group{name: "lock", n: 30, cases: []testCase{
	writesOnce("N contenders", contend(lockMutex)),
	writesOnce("N candidates", contend(campaign)),
	writesOnce("N contenders, Lock service", contend(lockByService)),
}}

// grantAll creates the leases from 1 to N.
func grantAll(b *bed) {
	leases := pb.NewLeaseClient(b.ActiveConnection())
	step.Parallel(32, b.n, func(at int) {
		step.Must(leases.LeaseGrant(b.ctx, &pb.LeaseGrantRequest{ID: int64(firstLease + at), TTL: longTTL}))
	})
}

func attachAll(b *bed) {
	b.fill(b.n, func(seed int) string { return input.value(seed, 100) }, clientv3.WithLease(firstLease))
}

func renewAll(b *bed) {
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	stream := step.Must(pb.NewLeaseClient(b.ActiveConnection()).LeaseKeepAlive(ctx))

	go func() {
		for at := range b.n {
			// The receiver gets any error.
			stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(firstLease + at)})
		}
	}()
	for range b.n {
		expect("the TTL", step.Must(stream.Recv()).TTL, longTTL)
	}
}

func expireAll(b *bed) {
	const directory = "/expiring"
	step.Parallel(32, b.n, func(at int) {
		lease := step.Must(b.Grant(b.ctx, 5)).ID
		step.Must(b.Put(b.ctx, directory+key(at), "v", clientv3.WithLease(lease)))
	})
	b.yield()
	b.await("the leases to expire", 500*time.Millisecond, func() bool { return b.count(b.Client, directory) == 0 })
}

type release func(context.Context) error

// contend lets N sessions queue for the lock before any releases it.
func contend(acquire func(*bed, *concurrency.Session) release) func(*bed) {
	return func(b *bed) {
		awaitQueue := sync.OnceFunc(func() {
			b.await("all contenders", 100*time.Millisecond, func() bool { return b.count(b.Client, lockName) == b.n })
		})
		step.Parallel(b.n, b.n, func(int) {
			session := step.Must(concurrency.NewSession(b.Client, concurrency.WithTTL(600)))
			defer session.Orphan()
			release := acquire(b, session)
			awaitQueue()
			step.Check(release(b.ctx))
		})
		expect("the number of waiters", b.count(b.Client, lockName), 0)
	}
}

func lockMutex(b *bed, session *concurrency.Session) release {
	mutex := concurrency.NewMutex(session, lockName)
	step.Check(mutex.Lock(b.ctx))
	return mutex.Unlock
}

func campaign(b *bed, session *concurrency.Session) release {
	election := concurrency.NewElection(session, lockName)
	step.Check(election.Campaign(b.ctx, "me"))
	return election.Resign
}

func lockByService(b *bed, session *concurrency.Session) release {
	request := fmt.Sprintf(`{"name":%q,"lease":%d}`, base64Of(lockName), session.Lease())
	var held struct{ Key string }
	step.Check(json.Unmarshal(b.request(http.MethodPost, "/v3/lock/lock", request).head, &held))

	return func(context.Context) error {
		b.request(http.MethodPost, "/v3/lock/unlock", fmt.Sprintf(`{"key":%q}`, held.Key))
		return nil
	}
}
