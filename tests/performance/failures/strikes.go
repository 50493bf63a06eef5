// The steps of the failures. Those for libraries stir the workers just before a blow, so that it
// finds writes, logins and new watches under way.

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

const (
	// The time between two blows, in which clients reconnect.
	respite = 2 * time.Second
	// An outage outlasts the 7 s for which a member lets a request wait.
	outage = 8 * time.Second
)

func isolate(tb *testbed) { tb.links.Cut(tb.victim) }

func remove(tb *testbed) {
	step.Must(tb.bystander.Client.MemberRemove(tb.ctx, tb.victim.ID))
	step.Await("the removed member to exit", func(context.Context) bool { return !tb.victim.Running() })
}

func slowSyncs(tb *testbed) {
	tb.disk.DelaySyncs(300 * time.Millisecond)
	time.Sleep(2 * time.Second)
}

// fillBareQuorum writes 200 MB that a minority misses, which includes the bystander.
func fillBareQuorum(tb *testbed) {
	tb.absent = tb.Others(tb.leader)[tb.size/2:]
	for _, m := range tb.absent {
		fault.Kill(&m.Process)
		// No message of an earlier process may pass for that of the snapshot.
		step.Check(os.Truncate(m.Log, 0))
	}

	value := make([]byte, 1_000_000)
	for n := range 200 {
		rand.Read(value)
		step.Must(tb.leader.Client.Put(tb.ctx, fmt.Sprint("large/", n), string(value)))
	}
	// These entries push the large ones out of the Raft log.
	for range 200 {
		step.Must(tb.leader.Client.Put(tb.ctx, "small", ""))
	}

	warmFreeMemory()
}

// warmFreeMemory fills and frees the memory that a snapshot will occupy in the page cache. The host of
// a virtual machine can reclaim free memory, and the first write to it is then ten times slower.
// That would decide the gap on both servers.
func warmFreeMemory() {
	file := step.Must(os.CreateTemp(work, "warm"))
	chunk := make([]byte, 1<<20)
	for range 512 {
		step.Must(file.Write(chunk))
	}

	step.Check(file.Close())
	step.Check(os.Remove(file.Name()))
}

func exchangeFollower(tb *testbed) {
	fault.Kill(&tb.victim.Process)
	step.Check(tb.bystander.Start())
}

func requireSnapshot(tb *testbed) {
	logged := step.Must(os.ReadFile(tb.bystander.Log))
	step.Require(bytes.Contains(logged, []byte("received and saved database snapshot")), "the follower did not receive a snapshot")
}

func restart(tb *testbed) {
	for n, m := range tb.Members {
		if n > 0 {
			time.Sleep(respite)
		}
		tb.workers.stir()
		fault.Terminate(&m.Process)
		tb.startAgain(m)
	}
}

func killLeaders(tb *testbed) {
	for range 3 {
		leader, followers := tb.roles()
		tb.workers.stir()
		fault.Kill(&leader.Process)
		tb.awaitLeaderAmong(followers...)
		tb.startAgain(leader)
		time.Sleep(respite)
	}
}

// cutOff returns once the member has noticed.
func (tb *testbed) cutOff(m *launcher.Member) *fault.Fault {
	cut := tb.links.Cut(m)
	tb.awaitMetric("etcd_server_has_leader 0", m)
	return cut
}

// reconnect ends the cuts, whose packets stay lost, and returns once the member follows a leader.
func (tb *testbed) reconnect(m *launcher.Member) {
	tb.links.Reset()
	tb.injector.Heal()
	tb.awaitMetric("etcd_server_is_leader 0", m)
	tb.awaitMetric("etcd_server_has_leader 1", m)
}

func flap(tb *testbed) {
	// Writes gather on a follower without a leader.
	_, followers := tb.roles()
	cut := tb.cutOff(followers[0])
	const gathered = "/gathered"
	tb.workers.markWrites(gathered)
	tb.workers.stir()
	time.Sleep(time.Second)
	tb.workers.markWrites("")

	// Its link returns just long enough to carry them. The connections are not reset, because etcd
	// would then lose these writes in a closed socket, and the fault would strike only oxetcd.
	deafness := tb.links.DeafenAfter(gathered, followers[0])
	cut.End()
	deafness.Await()
	time.Sleep(200 * time.Millisecond)
	tb.links.Cut(followers[0])
	time.Sleep(outage)
	tb.reconnect(followers[0])
	time.Sleep(respite)

	leader, followers := tb.roles()
	tb.workers.stir()
	tb.links.Cut(leader)
	tb.awaitLeaderAmong(followers...)
	tb.reconnect(leader)
}

func cutFollower(tb *testbed) {
	_, followers := tb.roles()
	check := func() {}
	if tb.Server.Name == "oxetcd" {
		check = prepareRedirects(tb, followers[0])
	}

	tb.cutOff(followers[0])
	tb.workers.stir()
	// This outlasts the Go client's 100 attempts.
	over := time.After(2 * respite)
	check()
	<-over
	tb.reconnect(followers[0])
}

func loseQuorum(tb *testbed) {
	leader, followers := tb.roles()
	tb.workers.stir()
	fault.Kill(&followers[0].Process)
	fault.Kill(&leader.Process)

	over := time.After(outage)
	tb.awaitMetric("etcd_server_has_leader 0", followers[1])
	<-over
	tb.startAgain(followers[0], leader)
}
