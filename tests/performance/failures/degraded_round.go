// The rounds in which a member keeps running, but is degraded.

package main

import (
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// measuredFor exceeds the TTL of the leases.
const measuredFor = 12 * time.Second

// grace is the time that the cluster has to react.
func (f failure) grace() time.Duration {
	if f.replaces {
		return 10 * time.Second
	}
	return 3 * time.Second
}

func runDegradations(servers []launcher.Server, degradations []failure) (problems []string) {
	if len(degradations) == 0 {
		return nil
	}
	fmt.Printf("\nEach cell shows %s in one round with three members.\n\n", launcher.SideBySide(launcher.Names(servers)))
	printed := launcher.NewTable(os.Stdout, launcher.Left("Degradation"), degradedFigures.Columns())

	for _, f := range degradations {
		r := degradedRow{f, map[string]damage{}}
		for _, s := range servers {
			var d damage
			d.broken = setting{variant: variants[0], failure: f}.run(s, f.name+"-"+s.Name, d.measure)
			r.cells[s.Name] = d
		}
		printed.Row(append([]string{f.title}, cellsOf(degradedFigures, servers, r.cells)...)...)
		problems = append(problems, r.judge()...)
	}
	return problems
}

func (d *damage) measure(tb *testbed) {
	client := tb.connectToAll()
	defer client.Close()
	held := holdStreams(tb.ctx, client, tb.victim.ID)

	sending, stop := context.WithCancel(tb.ctx)
	defer stop()
	balanced := startMixedLoad(sending, client, balancedPrefix)
	loads := map[*load]*sample{balanced: &d.balanced}
	for _, m := range tb.Members {
		l := startMixedLoad(sending, m.Client, m.Name+"/")
		loads[l] = &d.onOthers
		if m == tb.victim {
			loads[l] = &d.onVictim
		}
	}

	time.Sleep(2 * time.Second)
	term := tb.confirmLeader()
	tb.strike(tb)
	struck := time.Now()

	time.Sleep(tb.grace() + measuredFor)
	stop()
	for l := range loads {
		l.pending.Wait()
	}
	d.lostWatches, d.staleWatches = held.harmedWatches(balanced.history())
	d.elections = tb.bystander.Status(tb.ctx).RaftTerm - term

	tb.injector.Heal()
	versions := versionsOf(list(tb.bystander.Client, ""))
	d.lostLeases = held.lostLeases(tb.ctx, tb.bystander.Client)
	for l, sample := range loads {
		sample.add(l.history(), struck, tb.grace())
		d.wrongWrites += wrongWrites(l.history(), versions)
	}
}

// connectToAll returns a client with default settings once it uses every member.
func (tb *testbed) connectToAll() *clientv3.Client {
	client := step.Must(clientv3.New(tb.rootConfig(tb.Endpoints()...)))

	used := map[uint64]bool{}
	step.Await("a connection to each member", func(ctx context.Context) bool {
		used[step.Must(client.Get(ctx, "ready")).Header.MemberId] = true
		return len(used) == len(tb.Members)
	})
	return client
}
