// What the Go client gains when a member of oxetcd that is cut off sends it elsewhere.

package main

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// prepareRedirects opens watches on the victim. It returns the check to run while that is cut off.
func prepareRedirects(tb *testbed, victim *launcher.Member) (check func()) {
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	config := tb.rootConfig(victim.ClientURL())
	alone := step.Must(clientv3.New(config))
	balanced := step.Must(clientv3.New(config))
	config.MaxUnaryRetries = 3
	impatient := step.Must(clientv3.New(config))
	events := balanced.Watch(clientv3.WithRequireLeader(ctx), "redirected")
	stranded := alone.Watch(clientv3.WithRequireLeader(ctx), "redirected")
	step.Must(balanced.Put(ctx, "redirected", ""))
	<-events
	<-stranded
	balanced.SetEndpoints(tb.Endpoints()...)

	return func() {
		defer cancel()
		defer alone.Close()
		defer balanced.Close()
		defer impatient.Close()
		tb.awaitMetric("oxetcd_cut_off 1", victim)

		for n := range 2 * len(tb.Members) {
			step.Must(balanced.Put(ctx, "redirected", fmt.Sprint(n)))
		}

		step.Must(alone.Get(ctx, "redirected", clientv3.WithSerializable()))
		short, cancelShort := context.WithTimeout(ctx, 2*respite)
		defer cancelShort()
		if _, err := alone.Get(short, "redirected"); err != context.DeadlineExceeded {
			panic(fmt.Sprint("a client with one endpoint did not wait for its deadline: ", err))
		}

		deadline := time.Now().Add(respite)
		brief, cancelBrief := context.WithDeadline(ctx, deadline)
		defer cancelBrief()
		_, err := impatient.Put(brief, "impatient", "")
		// The member ends a write at the same deadline, and its response can overtake the client's timer.
		hasTimedOut := err == context.DeadlineExceeded || err == rpctypes.ErrTimeout
		if !hasTimedOut || time.Now().Before(deadline) {
			panic(fmt.Sprint("a client with three attempts did not wait for its deadline: ", err))
		}

		// A watch with a token does not move.
		if !tb.logsIn {
			if response := <-events; len(response.Events) == 0 || response.Events[0].Kv.Version != 2 {
				panic(fmt.Sprint("a watch did not resume on another member: ", response))
			}
		}
		if response := <-stranded; response.Err() != rpctypes.ErrNoLeader {
			panic(fmt.Sprint("a watch with one endpoint did not end for lack of a leader: ", response))
		}
	}
}
