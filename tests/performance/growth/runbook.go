// Three members with little memory and a long history run out of space, recover as
// docs/operate/emergency.md advises, and are restarted under watchers.

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

const (
	runbookVersions = 3_400_000
	runbookMemory   = 384 << 20
)

type testbed struct {
	cluster *launcher.Cluster
	ctx     context.Context
	// fail ends all requests and waits.
	fail    context.CancelCauseFunc
	members []*member
	quota   int64

	// The lock guards stopped, which is the member that is down on purpose.
	lock    sync.Mutex
	stopped *member

	// The last version of each watched key that was written, and that its watcher has received.
	written  [watchers]int64
	received [watchers]atomic.Int64
}

func runRunbook(servers []launcher.Server, dir string) []string {
	server := servers[0]
	step.Require(server.Name == "oxetcd", "this case needs -oxetcd")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	tb := &testbed{cluster: launcher.NewCluster(server, 3, dir, dir)}
	defer tb.cluster.Close()
	tb.ctx, tb.fail = context.WithCancelCause(ctx)

	for _, m := range tb.cluster.Members {
		m.LimitMemory(runbookMemory)
		tb.members = append(tb.members, &member{Member: m, ctx: tb.ctx, server: server})
	}
	tb.cluster.Found()
	for _, m := range tb.members {
		m.awaitReads()
	}

	tb.run()
	return nil
}

func (tb *testbed) run() {
	versions := scaled(runbookVersions, watchers*batch)
	tb.stage(fmt.Sprint("Start ", watchers, " watchers"), tb.startWatchers)
	tb.stage(fmt.Sprint("Write ", versions, " versions"), func() { tb.fill(versions) })

	tb.lowerQuota()
	tb.stage("Rolling restart with the whole history", tb.restartAll)
	tb.stage("Write until NOSPACE", tb.exhaustQuota)
	tb.stage("top and doctor", tb.diagnose)
	tb.stage("compact, defrag and alarm disarm", tb.reclaim)
	tb.stage("Rolling restart", tb.restartAll)
	tb.stage("Compare the members", tb.compareHashes)
}

// stage fails as soon as a member dies or a watcher gets a wrong event.
func (tb *testbed) stage(name string, work func()) {
	began := time.Now()
	var peak float64
	observe := func() {
		tb.lock.Lock()
		defer tb.lock.Unlock()
		for _, m := range tb.members {
			if m != tb.stopped {
				tb.attempt(m.requireRunning)
				peak = max(peak, m.mebibytes())
			}
		}
	}
	// A request can fail before the death of its member is seen, so both errors are reported.
	var err error
	during(20*time.Millisecond, observe, func() { err = step.Try(work) })
	err = errors.Join(context.Cause(tb.ctx), err)
	step.Require(err == nil, "%s, with up to %.0f MiB: %v", name, peak, err)

	var events int64
	for number := range watchers {
		events += tb.received[number].Load()
	}
	tables.Row([]string{"Stage of the runbook", "Seconds", "Most private memory of a member, MiB", "Events so far"},
		name, launcher.Rounded(time.Since(began).Seconds()), launcher.Rounded(peak), fmt.Sprint(events))
}

func (tb *testbed) attempt(work func()) {
	if err := step.Try(work); err != nil {
		tb.fail(err)
	}
}

// startWatchers gives each watcher its own client, which knows all members. Half of them watch a prefix.
func (tb *testbed) startWatchers() {
	step.Parallel(16, watchers, func(number int) {
		others := []string{tb.members[(number+1)%3].ClientURL(), tb.members[(number+2)%3].ClientURL()}
		client := tb.members[number%3].connect(tb.ctx, clientv3.Config{Endpoints: others})
		var watch clientv3.WatchChan
		if number%2 == 0 {
			watch = client.Watch(tb.ctx, watchedKey(number))
		} else {
			watch = client.Watch(tb.ctx, watchedPrefix(number), clientv3.WithPrefix())
		}

		go tb.attempt(func() {
			for {
				for _, event := range receive(watch, 1) {
					expect("the event's key", string(event.Kv.Key), watchedKey(number))
					expect("the event's version", event.Kv.Version, tb.received[number].Load()+1)
					tb.received[number].Add(1)
				}
			}
		})
	})
}

// change writes a watched key exactly once, even if an election interrupts the request.
func (tb *testbed) change(m *member, number int) {
	key := watchedKey(number)
	unchanged := clientv3.Compare(clientv3.Version(key), "=", tb.written[number])
	m.await("a write", func() bool {
		_, err := m.Client.Txn(tb.ctx).If(unchanged).Then(clientv3.OpPut(key, "value")).Commit()
		step.Require(!errors.Is(err, rpctypes.ErrNoSpace), "a write failed: %v", err)
		return err == nil
	})
	tb.written[number]++
}

// notifyAll changes every watched key, and waits until all events have arrived.
func (tb *testbed) notifyAll() {
	m := tb.members[0]
	step.Parallel(16, watchers, func(number int) { tb.change(m, number) })
	for number, version := range tb.written {
		m.await("an event of "+watchedKey(number), func() bool { return tb.received[number].Load() == version })
	}
}

// fill gives each watcher one event, so that they will resume from revisions all over the history.
func (tb *testbed) fill(versions int) {
	m := tb.members[0]
	share := versions / watchers
	for number := range watchers {
		tb.change(m, number)
		step.Check(tb.writeHeartbeats(number*share, (number+1)*share))
	}

	stored := 0
	for _, kv := range m.get(nodes, clientv3.WithPrefix()).Kvs {
		stored += int(kv.Version)
	}
	step.Require(stored >= versions, "only %d of %d versions were stored", stored, versions)
}

// writeHeartbeats starts over after a timeout or an election, which a busy machine can cause.
func (tb *testbed) writeHeartbeats(first, end int) (err error) {
	m := tb.members[0]
	m.await("the writes", func() bool {
		err = step.Try(func() { m.load(first, end, batch, heartbeats.put) })
		refusal, ok := errors.AsType[rpctypes.EtcdError](err)
		return !ok || refusal.Code() != codes.Unavailable
	})
	return err
}

// lowerQuota leaves the members little space from their next start on.
func (tb *testbed) lowerQuota() {
	tb.quota = tb.members[0].Status(tb.ctx).DbSize + 4<<20
	tb.cluster.AddFlags(fmt.Sprint("--quota-backend-bytes=", tb.quota))
}

// restartAll changes a tenth of the watched keys during each restart. The other watchers keep their old revisions.
func (tb *testbed) restartAll() {
	for at, m := range tb.members {
		together(func() { tb.restart(m) }, func() {
			for number := at; number < watchers; number += 10 {
				tb.change(tb.members[(at+1)%3], number)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	tb.notifyAll()
}

func (tb *testbed) restart(m *member) {
	tb.setStopped(m)
	m.requireRunning()
	m.Disconnect()
	fault.Terminate(&m.Process)

	step.Check(m.Start())
	tb.setStopped(nil)
	m.awaitReads()
}

func (tb *testbed) setStopped(m *member) {
	tb.lock.Lock()
	defer tb.lock.Unlock()
	tb.stopped = m
}

func (tb *testbed) exhaustQuota() {
	m := tb.members[0]
	err := tb.writeHeartbeats(0, int(tb.quota)/heartbeats.valueBytes)
	step.Require(errors.Is(err, rpctypes.ErrNoSpace), "writes beyond the quota returned %v", err)
	m.await("the alarm", func() bool { return strings.Contains(step.Must(m.etcdctl("alarm", "list")), "NOSPACE") })
}

func (tb *testbed) diagnose() {
	for _, m := range tb.members {
		m.top()
	}

	// The doctor fails, because it finds a problem.
	report, _ := tb.members[0].etcdctl("doctor")
	step.Require(strings.Contains(report, "NOSPACE"), "the doctor does not mention the alarm: %s", report)
}

func (tb *testbed) reclaim() {
	first := tb.members[0]
	step.Must(first.etcdctl("compaction", "--physical", fmt.Sprint(first.revision()), "--command-timeout=10m"))
	step.Must(first.etcdctl("defrag", "--cluster", "--command-timeout=10m"))
	step.Must(first.etcdctl("alarm", "disarm"))

	// This also moves the watchers past the compaction, before which they could not resume.
	tb.notifyAll()
	for _, m := range tb.members {
		m.await("the compaction", func() bool { return m.Status(tb.ctx).DbSizeInUse < 2<<20 })
	}
	expect("the list of alarms", step.Must(first.etcdctl("alarm", "list")), "")
}

func (tb *testbed) compareHashes() {
	hashes := map[uint32]bool{}
	for _, m := range tb.members {
		expect("the count", m.count(nodes), heartbeats.keys)
		hashes[step.Must(m.Client.HashKV(tb.ctx, m.ClientURL(), 0)).Hash] = true
	}
	expect("the number of different hashes", len(hashes), 1)
}
