// Three members with little memory and a long history run out of space, recover as
// docs/operate/emergency.md advises, and are restarted under watchers.

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	runbookVersions = 3_400_000
	runbookMemory   = 384 << 20
)

type cluster struct {
	ctx context.Context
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
	c := &cluster{}
	c.ctx, c.fail = context.WithCancelCause(ctx)

	processes := launcher.NewMembers(server.Binary, 3, "http", dir, dir)
	defer os.RemoveAll(dir)
	for _, process := range processes {
		process.LimitMemory(runbookMemory)
		m := &member{Member: process, ctx: c.ctx, server: server, flags: []string{launcher.InitialCluster(processes)}}
		step.Check(m.Start(m.flags...))
		defer m.discard()
		c.members = append(c.members, m)
	}
	for _, m := range c.members {
		m.awaitReads()
	}

	c.run()
	return nil
}

func (c *cluster) run() {
	versions := scaled(runbookVersions, watchers*batch)
	c.stage(fmt.Sprint("Start ", watchers, " watchers"), c.startWatchers)
	c.stage(fmt.Sprint("Write ", versions, " versions"), func() { c.fill(versions) })

	c.lowerQuota()
	c.stage("Rolling restart with the whole history", c.restartAll)
	c.stage("Write until NOSPACE", c.exhaustQuota)
	c.stage("top and doctor", c.diagnose)
	c.stage("compact, defrag and alarm disarm", c.reclaim)
	c.stage("Rolling restart", c.restartAll)
	c.stage("Compare the members", c.compareHashes)
}

// stage fails as soon as a member dies or a watcher gets a wrong event.
func (c *cluster) stage(name string, work func()) {
	began := time.Now()
	var peak float64
	observe := func() {
		c.lock.Lock()
		defer c.lock.Unlock()
		for _, m := range c.members {
			if m != c.stopped {
				c.attempt(m.requireRunning)
				peak = max(peak, m.mebibytes())
			}
		}
	}
	// A request can fail before the death of its member is seen, so both errors are reported.
	var err error
	during(20*time.Millisecond, observe, func() { err = step.Try(work) })
	err = errors.Join(context.Cause(c.ctx), err)
	step.Require(err == nil, "%s, with up to %.0f MiB: %v", name, peak, err)

	var events int64
	for number := range watchers {
		events += c.received[number].Load()
	}
	printRow([]string{"Stage of the runbook", "Seconds", "Most private memory of a member, MiB", "Events so far"},
		name, rounded(time.Since(began).Seconds()), rounded(peak), fmt.Sprint(events))
}

func (c *cluster) attempt(work func()) {
	if err := step.Try(work); err != nil {
		c.fail(err)
	}
}

// startWatchers gives each watcher its own client, which knows all members. Half of them watch a prefix.
func (c *cluster) startWatchers() {
	step.Parallel(16, watchers, func(number int) {
		others := []string{c.members[(number+1)%3].ClientURL(), c.members[(number+2)%3].ClientURL()}
		client := c.members[number%3].connect(c.ctx, clientv3.Config{Endpoints: others})
		var watch clientv3.WatchChan
		if number%2 == 0 {
			watch = client.Watch(c.ctx, watchedKey(number))
		} else {
			watch = client.Watch(c.ctx, watchedPrefix(number), clientv3.WithPrefix())
		}

		go c.attempt(func() {
			for {
				for _, event := range receive(watch, 1) {
					expect("the event's key", string(event.Kv.Key), watchedKey(number))
					expect("the event's version", event.Kv.Version, c.received[number].Load()+1)
					c.received[number].Add(1)
				}
			}
		})
	})
}

// change writes a watched key exactly once, even if an election interrupts the request.
func (c *cluster) change(m *member, number int) {
	key := watchedKey(number)
	unchanged := clientv3.Compare(clientv3.Version(key), "=", c.written[number])
	m.await("a write", func() bool {
		_, err := m.Client.Txn(c.ctx).If(unchanged).Then(clientv3.OpPut(key, "value")).Commit()
		step.Require(!errors.Is(err, rpctypes.ErrNoSpace), "a write failed: %v", err)
		return err == nil
	})
	c.written[number]++
}

// notifyAll changes every watched key, and waits until all events have arrived.
func (c *cluster) notifyAll() {
	m := c.members[0]
	step.Parallel(16, watchers, func(number int) { c.change(m, number) })
	for number, version := range c.written {
		m.await("an event of "+watchedKey(number), func() bool { return c.received[number].Load() == version })
	}
}

// fill gives each watcher one event, so that they will resume from revisions all over the history.
func (c *cluster) fill(versions int) {
	m := c.members[0]
	share := versions / watchers
	for number := range watchers {
		c.change(m, number)
		step.Check(c.writeHeartbeats(number*share, (number+1)*share))
	}

	stored := 0
	for _, kv := range m.get(nodes, clientv3.WithPrefix()).Kvs {
		stored += int(kv.Version)
	}
	step.Require(stored >= versions, "only %d of %d versions were stored", stored, versions)
}

// writeHeartbeats starts over after a timeout or an election, which a busy machine can cause.
func (c *cluster) writeHeartbeats(first, end int) (err error) {
	m := c.members[0]
	m.await("the writes", func() bool {
		err = step.Try(func() { m.load(first, end, batch, heartbeats.put) })
		refusal, ok := errors.AsType[rpctypes.EtcdError](err)
		return !ok || refusal.Code() != codes.Unavailable
	})
	return err
}

func (m *member) status() *clientv3.StatusResponse {
	return step.Must(m.Client.Status(m.ctx, m.ClientURL()))
}

// lowerQuota leaves the members little space from their next start on.
func (c *cluster) lowerQuota() {
	c.quota = c.members[0].status().DbSize + 4<<20
	for _, m := range c.members {
		m.flags = append(m.flags, fmt.Sprint("--quota-backend-bytes=", c.quota))
	}
}

// restartAll changes a tenth of the watched keys during each restart. The other watchers keep their old revisions.
func (c *cluster) restartAll() {
	for at, m := range c.members {
		together(func() { c.restart(m) }, func() {
			for number := at; number < watchers; number += 10 {
				c.change(c.members[(at+1)%3], number)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	c.notifyAll()
}

func (c *cluster) restart(m *member) {
	c.setStopped(m)
	m.stop()
	step.Require(m.ExitState().Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL, "%s was killed while it stopped", m.Name)

	step.Check(m.Start(m.flags...))
	c.setStopped(nil)
	m.awaitReads()
}

func (c *cluster) setStopped(m *member) {
	c.lock.Lock()
	defer c.lock.Unlock()
	c.stopped = m
}

func (c *cluster) exhaustQuota() {
	m := c.members[0]
	err := c.writeHeartbeats(0, int(c.quota)/heartbeats.valueBytes)
	step.Require(errors.Is(err, rpctypes.ErrNoSpace), "writes beyond the quota returned %v", err)
	m.await("the alarm", func() bool { return strings.Contains(step.Must(m.etcdctl("alarm", "list")), "NOSPACE") })
}

func (c *cluster) diagnose() {
	for _, m := range c.members {
		m.top()
	}

	// The doctor fails, because it finds a problem.
	report, _ := c.members[0].etcdctl("doctor")
	step.Require(strings.Contains(report, "NOSPACE"), "the doctor does not mention the alarm: %s", report)
}

func (c *cluster) reclaim() {
	first := c.members[0]
	step.Must(first.etcdctl("compaction", "--physical", fmt.Sprint(first.revision()), "--command-timeout=10m"))
	step.Must(first.etcdctl("defrag", "--cluster", "--command-timeout=10m"))
	step.Must(first.etcdctl("alarm", "disarm"))

	// This also moves the watchers past the compaction, before which they could not resume.
	c.notifyAll()
	for _, m := range c.members {
		m.await("the compaction", func() bool { return m.status().DbSizeInUse < 2<<20 })
	}
	expect("the list of alarms", step.Must(first.etcdctl("alarm", "list")), "")
}

func (c *cluster) compareHashes() {
	hashes := map[uint32]bool{}
	for _, m := range c.members {
		expect("the count", m.count(nodes), heartbeats.keys)
		hashes[step.Must(m.Client.HashKV(c.ctx, m.ClientURL(), 0)).Hash] = true
	}
	expect("the number of different hashes", len(hashes), 1)
}
