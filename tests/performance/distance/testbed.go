// A cluster whose members reach each other only through the slow network. Each has a client next to it.

package main

import (
	"context"
	"slices"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
)

type testbed struct {
	*launcher.Cluster
	variant
	// ctx limits the life of the cluster.
	ctx context.Context
	// Requests are measured on the leader and on the follower. The other member takes the writes next to reads.
	leader, follower, other *launcher.Member
}

// mtu is about that of a cloud's network with jumbo frames.
const mtu = 8900

// withTestbed panics unless packets were delayed, and lost if the variant says so.
func withTestbed(s launcher.Server, v variant, dir string, use func(*testbed)) {
	c := launcher.NewCluster(s, v.size, dir, dir)
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()

	fault.Scope(func(in *fault.Injector) {
		links := in.LinksWithMTU(mtu, c.Members...)
		links.Delay(v.roundTrip)
		if v.loss > 0 {
			links.LoseEverywhere(v.loss)
		}
		c.Found()
		c.AwaitService()

		// The members open their last connections and agree on a version meanwhile.
		time.Sleep(3 * time.Second)
		use(&testbed{Cluster: c, variant: v, ctx: ctx})
	})
}

// findRoles must precede each measurement, because the previous one may have caused an election.
func (tb *testbed) findRoles() {
	tb.leader = tb.AwaitLeader()
	leader := slices.Index(tb.Members, tb.leader)
	tb.follower = tb.Members[(leader+1)%tb.size]
	tb.other = tb.Members[(leader+2)%tb.size]
}
