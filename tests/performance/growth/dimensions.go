// The dimensions other than the store's shape and authentication.

package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

var unrelatedPut = operation{"put", constant, repeated(func(m *member) { m.put("/other") })}

var dimensions = []dimension{
	{name: "lease-keys", n: 10_000, operations: []operation{
		{"revocation", linear, revokeManyKeys},
	}},
	{name: "leases", n: 1000, fill: nTimes(func(m *member, _ int) { m.grant() }), operations: []operation{
		atRest,
		{"grant, renew and revoke", constant, repeated(cycleLease)},
		{"as many expire", linear, repeated(expireLeases)},
	}},
	// The client's lock sorts the keys of all waiters for each of them.
	{name: "lock-waiters", n: 100, operations: []operation{
		{"all lock and unlock", linear * linear, repeated(passLock)},
	}},
	{name: "watchers", n: 2000, fill: addOverlappingWatchers, operations: []operation{
		atRest,
		unrelatedPut,
		{"event for all", linear, repeated(notifyAll)},
		{"open and close a stream", constant, repeated(cycleWatchStream)},
	}},
	{name: "key-length", n: 400, operations: []operation{
		{"100 puts and a list", linear, repeated(writeLongKeys)},
	}},
	{name: "transaction", n: 1000, flags: []string{"--max-txn-ops=1000000"}, fill: putInOneTransaction, operations: []operation{
		{"gets", linear, repeated(getInOneTransaction)},
		{"puts", linear, repeated(putInOneTransaction)},
	}},
	{name: "prefixes", n: 4000, fill: addPrefixes, operations: []operation{
		atRest,
		{"put to each", linear, repeated(nTimes(func(m *member, number int) { m.put(tenantKey(number)) }))},
	}},
	{name: "connections", n: 500, fill: nTimes(func(m *member, number int) { getFrom(m.ctx, m, number) }), operations: []operation{
		atRest,
		unrelatedPut,
		{"connect and get", constant, repeated(cycleConnection)},
	}},
	{name: "removed-members", n: 100, fill: removeMembers, operations: []operation{
		atRest,
		{"/metrics", constant, func(m *member) []reading {
			return []reading{{metric: metricsSize, value: float64(len(m.scrape())) / 1000}}
		}},
		{"add and remove a learner", constant, repeated(cycleLearner)},
	}},
}

// nTimes calls the work concurrently with the numbers below N or 10N.
func nTimes(work func(m *member, number int)) func(*member) {
	return func(m *member) { step.Parallel(64, m.n, func(number int) { work(m, number) }) }
}

func revokeManyKeys(m *member) []reading {
	lease := m.grant()
	m.load(0, m.n, batch, putter(nodeKey, clientv3.WithLease(lease)))
	expect("the count", m.count(nodes), m.n)
	m.settle()

	before := m.CPU()
	step.Must(m.Client.Revoke(m.ctx, lease))
	m.settle()
	used := m.CPU() - before

	expect("the count", m.count(nodes), 0)
	return []reading{milliseconds(cpuTime, used)}
}

func cycleLease(m *member) {
	lease := m.grant()
	step.Must(m.Client.KeepAliveOnce(m.ctx, lease))
	step.Must(m.Client.Revoke(m.ctx, lease))
}

func expireLeases(m *member) {
	const seconds = 5
	watcher := clientv3.NewWatcher(m.Client)
	defer watcher.Close()
	deletions := watcher.Watch(m.ctx, nodes, clientv3.WithPrefix(), clientv3.WithFilterPut())

	nTimes(func(m *member, number int) {
		m.put(nodeKey(number), clientv3.WithLease(step.Must(m.Client.Grant(m.ctx, seconds)).ID))
	})(m)
	expect("the number of deletions", len(receive(deletions, m.n)), m.n)
}

// passLock queues the waiters one by one behind a holder, which then releases the lock.
func passLock(m *member) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	m.put("/lock/holder")
	arrivals := m.Client.Watch(ctx, "/lock/", clientv3.WithPrefix(), clientv3.WithFilterDelete())

	var served atomic.Int64
	outcomes := make(chan error, m.n)
	for number := range m.n {
		session := step.Must(concurrency.NewSession(m.Client, concurrency.WithLease(m.grant()), concurrency.WithContext(ctx)))
		lock := concurrency.NewMutex(session, "/lock")
		go func() {
			outcomes <- step.Try(func() {
				step.Check(lock.Lock(ctx))
				expect("the waiter's turn", int(served.Add(1)), number+1)
				step.Check(session.Close())
			})
		}()
		receive(arrivals, 1)
	}

	step.Must(m.Client.Delete(ctx, "/lock/holder"))
	for range m.n {
		step.Check(<-outcomes)
	}
}

// addOverlappingWatchers watches distinct ranges, which all contain the first key.
func addOverlappingWatchers(m *member) {
	m.watches = make([]clientv3.WatchChan, m.n)
	nTimes(func(m *member, number int) {
		m.watches[number] = m.Client.Watch(onStream(m.ctx, number%(m.n/100+1)), nodes, clientv3.WithRange(nodeKey(number+1)))
	})(m)
}

func notifyAll(m *member) {
	revision := m.put(nodeKey(0))
	for _, watch := range m.watches {
		expect("the event's revision", receive(watch, 1)[0].Kv.ModRevision, revision)
	}
}

func cycleWatchStream(m *member) {
	watcher := clientv3.NewWatcher(m.Client)
	defer watcher.Close()
	response := <-watcher.Watch(m.ctx, nodes, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	step.Require(response.Created, "failed to create a watch: %v", response.Err())
}

func writeLongKeys(m *member) {
	prefix := nodes + strings.Repeat("k", m.n)
	m.transact(0, batch, putter(func(number int) string { return fmt.Sprint(prefix, number) }))
	expect("the number of keys", len(m.get(prefix, clientv3.WithPrefix()).Kvs), batch)
}

func putInOneTransaction(m *member) {
	expect("the number of responses", len(m.transact(0, m.n, putter(nodeKey)).Responses), m.n)
}

func getInOneTransaction(m *member) {
	found := 0
	for _, response := range m.transact(0, m.n, func(number int) clientv3.Op { return clientv3.OpGet(nodeKey(number)) }).Responses {
		found += len(response.GetResponseRange().Kvs)
	}
	expect("the number of keys", found, m.n)
}

func tenantKey(number int) string { return fmt.Sprintf("/tenant%d/service/key", number) }

func addPrefixes(m *member) {
	m.load(0, m.n, batch, putter(tenantKey))
	m.top()
}

// getFrom reads on a new connection from the loopback address with this number. It stays open until the context ends.
func getFrom(ctx context.Context, m *member, number int) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(number>>8), byte(number))}}
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return dialer.DialContext(ctx, "tcp", m.Address())
	}
	client := m.connect(ctx, clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)}})
	step.Must(client.Get(ctx, "/other"))
}

func cycleConnection(m *member) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	getFrom(ctx, m, m.n)
}

func removeMembers(m *member) {
	for range m.n {
		cycleLearner(m)
	}
}

// cycleLearner uses a new URL each time, because a member's ID depends only on that and on the second.
func cycleLearner(m *member) {
	url := fmt.Sprint("http://127.0.0.2:", launcher.NewPort())
	learner := step.Must(m.Client.MemberAddAsLearner(m.ctx, []string{url})).Member
	expect("the number of members", len(step.Must(m.Client.MemberRemove(m.ctx, learner.ID)).Members), 1)
}
