// The rounds with a sudden event.

package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"oxetcd/tests/launcher"
)

// The load runs for this long before the failure and after the recovery.
const padding = 500 * time.Millisecond

// machine is held by the one round that may use the CPUs and the disk.
var machine sync.Mutex

func runEvents(servers []launcher.Server, variants []variant, events []failure) (problems []string) {
	if len(events) == 0 {
		return nil
	}
	var rows []eventRow
	var running sync.WaitGroup
	for _, v := range variants {
		for _, f := range events {
			rows = append(rows, startRounds(setting{variant: v, failure: f}, servers, &running))
		}
	}
	running.Wait()

	fmt.Printf("Each cell shows %s. Rounds for each cell: %d.\n\n", launcher.SideBySide(launcher.Names(servers)), *rounds)
	printed := launcher.NewTable(os.Stdout, launcher.Left("Event", "Members"), eventFigures.Columns())
	for _, r := range rows {
		printed.Row(append([]string{r.failure.title, r.variant.title}, cellsOf(eventFigures, servers, r.cells)...)...)
	}
	return judgeEvents(rows)
}

// startRounds returns a row that is complete once nothing is running.
func startRounds(s setting, servers []launcher.Server, running *sync.WaitGroup) eventRow {
	cells := map[string]results{}
	for _, server := range servers {
		cells[server.Name] = make(results, *rounds)
	}

	for n := range *rounds {
		for _, server := range servers {
			machine.Lock()
			running.Go(func() {
				defer machine.Unlock()
				name := fmt.Sprintf("%s-%s-%s-%d", s.variant.name, s.failure.name, server.Name, n+1)
				r := &cells[server.Name][n]
				r.broken = s.run(server, name, r.measure)
				log.Printf("%s: %v", name, r)
			})
		}
	}
	return eventRow{s, cells}
}

// measure needs a caller that holds `machine`.
func (r *result) measure(tb *testbed) {
	sending, stop := context.WithCancel(tb.ctx)
	defer stop()
	var loads []*load
	for _, m := range tb.Members {
		if !slices.Contains(tb.absent, m) && (m != tb.victim || tb.slowsSyncs) {
			loads = append(loads, startLoad(tb.ctx, sending, m, tb.interval))
		}
	}

	// The failure comes at a random point between two heartbeats.
	time.Sleep(padding + rand.N(100*time.Millisecond))
	tb.confirmLeader()
	struck := time.Now()
	tb.strike(tb)
	effective := time.Now()
	for _, l := range loads {
		l.awaitWrite(effective)
	}

	time.Sleep(padding)
	stop()
	stopped := time.Now()
	drain(loads)
	tb.injector.Heal()

	r.failures = map[string]int{}
	for _, l := range loads {
		versions := l.versions()
		r.add(l.history(), versions, struck, stopped, l.member == tb.victim)
	}
}

// drain waits for the last responses. Lost requests take seconds to time out, so other rounds run meanwhile.
func drain(loads []*load) {
	done := make(chan struct{})
	go func() {
		for _, l := range loads {
			l.pending.Wait()
		}
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(lateAfter):
		machine.Unlock()
		<-done
		machine.Lock()
	}
}
