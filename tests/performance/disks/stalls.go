// The slowest requests of the Kubernetes workload on three members, and what each of them coincides with.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

const (
	slowAbove    = 50 * time.Millisecond
	stallsWarmup = 5 * time.Second
	// These are the defaults of both servers.
	keptSegments, segmentBytes = 5, 64_000_000
	// smallEntries lead to a Raft snapshot, and push the large entries out of the members' memory.
	smallEntries = 16_000
)

// fillWAL gives every member as many segments as it keeps, so that each rotation leads to a purge. It
// also compacts the aged store's last epoch, which is not the workload's history.
func (tb *testbed) fillWAL(ctx context.Context) {
	tb.compact(ctx)

	// The comparison fails, so the values reach only the WAL.
	log := func(clients, count, bytes int) {
		never := clientv3.Compare(clientv3.Version("none"), ">", 0)
		put := clientv3.OpPut("none", strings.Repeat("x", bytes))
		step.Parallel(clients, count, func(int) { step.Must(tb.Members[0].Client.Txn(ctx).If(never).Then(put).Commit()) })
	}
	log(1, keptSegments*segmentBytes/1_000_000, 1_000_000)
	log(64, smallEntries, 1)
}

func measureStalls(tb *testbed, newPhase func() *phase) result {
	p := newPhase()
	file := filepath.Join(tb.Dir, "report.json")
	command := []string{generator, "bench", "kubernetes", "--endpoints=" + strings.Join(tb.Endpoints(), ","),
		fmt.Sprint("--rate=", p.rate), fmt.Sprint("--compact-interval=", 4**quiet), fmt.Sprint("--warmup=", stallsWarmup),
		fmt.Sprint("--duration=", *length), fmt.Sprint("--list-slower-than=", slowAbove), "--json=" + file}

	// The generator sends the requests, so the phase only polls /readyz.
	requestsPerSecond := p.rate
	p.rate, p.planned = 0, *length
	cpuBefore := tb.cpu()
	events := tb.recordEvents(func() { p.observe(func(ctx context.Context) { runUntil(ctx, command...) }) })
	step.Check(p.err)
	cpu := float64((tb.cpu() - cpuBefore).Microseconds()) / (requestsPerSecond * (stallsWarmup + *length).Seconds())
	events = events.since(time.Now().Add(-*length))

	var r report
	step.Check(json.Unmarshal(step.Must(os.ReadFile(file)), &r))
	latency := r.Outcome.Latency
	readings := []reading{{p99Request, latency.P99 / 1e3}, {p999Request, latency.P999 / 1e3}, {slowestRequest, latency.Max / 1e3},
		{cpuPerRequest, cpu}, {unjudged("Requests"), r.Outcome.Ops}}

	for _, kind := range []cause{compaction, raftSnapshot, rotation, purge} {
		least := events.leastCount(kind, tb.Members)
		readings = append(readings, reading{unjudged(fmt.Sprint("Each member's ", kind, "s")), float64(least)})
		if least == 0 {
			p.err = fmt.Errorf("a member had no %s: raise -length", kind)
		}
	}
	return result{p.outcome, append(readings, tb.attribute(r, events)...)}
}

// attribute counts the slow requests by their causes, and lists them with the events next to the logs.
func (tb *testbed) attribute(r report, events timeline) (readings []reading) {
	var list strings.Builder
	for _, e := range events {
		fmt.Fprintf(&list, "%d\t%d\t%s\t%s\n", e.from.UnixMicro(), e.to.Sub(e.from).Microseconds(), e.member, e.cause)
	}

	counts := map[cause]float64{}
	for _, request := range r.Outcome.SlowRequests {
		began := request.Ended - request.Latency
		found := events.explain(time.UnixMicro(began), time.UnixMicro(request.Ended))
		counts[found]++
		fmt.Fprintf(&list, "%d\t%d\trequest\t%s\n", began, request.Latency, found)
	}
	step.Check(os.WriteFile(strings.TrimSuffix(tb.Members[0].Log, "m0.log")+"stalls.tsv", []byte(list.String()), 0o644))

	readings = []reading{{unjudged(fmt.Sprint("Above ", slowAbove.Milliseconds(), " ms")), float64(len(r.Outcome.SlowRequests))}}
	for _, kind := range causes {
		readings = append(readings, reading{unjudged(fmt.Sprint("Cause: ", kind)), counts[kind]})
	}
	return readings
}

func (tb *testbed) cpu() (sum time.Duration) {
	for _, m := range tb.Members {
		sum += m.CPU()
	}
	return sum
}
