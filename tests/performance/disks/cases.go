// The cases, and the events that they measure.

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

var (
	small    = fault.Speed{IOPS: 500, Latency: time.Millisecond}
	smallest = fault.Speed{IOPS: 120, Latency: 3 * time.Millisecond}
	ordinary = fault.Speed{IOPS: 3000, Latency: time.Millisecond}
	distant  = fault.Speed{IOPS: 3000, Latency: 20 * time.Millisecond}
)

// A measurement runs once the members serve and their volumes are limited.
type measurement func(tb *testbed, newPhase func() *phase) result

type testCase struct {
	name  string
	speed fault.Speed
	// rate is in puts a second.
	rate float64
	// Followers run from the start, while spares only have a volume.
	followers, spares int
	// backup enables oxetcd's continuous backup, to the member's own volume.
	backup bool
	// usesGenerator is set if the load comes from `oxetcd bench`.
	usesGenerator bool
	fileSystem    fault.FileSystem
	// prepare runs before the volumes are limited.
	prepare func(*testbed, context.Context)
	measure measurement
}

var cases = []testCase{
	{name: "compaction", speed: small, rate: 100, measure: around((*testbed).compact)},
	{name: "compaction-busy", speed: small, rate: 250, measure: around((*testbed).compact)},
	{name: "compaction-slow", speed: smallest, rate: 30, measure: around((*testbed).compact)},
	{name: "compaction-three", speed: small, rate: 100, followers: 2, measure: around((*testbed).compact)},
	{name: "snapshot", speed: small, rate: 100, measure: around((*testbed).downloadSnapshot)},
	{name: "defragmentation", speed: small, rate: 100, measure: around((*testbed).defragment)},
	{name: "backup", speed: small, rate: 100, backup: true, measure: around((*testbed).backUp)},
	{name: "join", speed: small, rate: 100, spares: 1, measure: around(func(tb *testbed, ctx context.Context) { tb.join(ctx, 1) })},
	{name: "history", speed: distant, rate: 500, measure: measureHistory},
	{name: "stop", speed: smallest, rate: 30, measure: measureStop},
	{name: "epoch", speed: small, measure: measureEpoch},
	{name: "epoch-unlimited", measure: measureEpoch},
	{name: "xfs-3000", rate: 200, fileSystem: fault.XFS, usesGenerator: true, measure: measureKubernetes(3000)},
	{name: "xfs-30000", rate: 200, fileSystem: fault.XFS, usesGenerator: true, measure: measureKubernetes(30_000)},
	{name: "stalls-3000", speed: ordinary, rate: 200, followers: 2, usesGenerator: true, prepare: (*testbed).fillWAL, measure: measureStalls},
	{name: "stalls-500", speed: small, rate: 200, followers: 2, usesGenerator: true, prepare: (*testbed).fillWAL, measure: measureStalls},
}

func (t testCase) run(s launcher.Server, dir string) (r result) {
	tb := newTestbed(s, 1+t.followers+t.spares, dir, t.name)
	defer tb.Close()
	fault.Scope(func(in *fault.Injector) {
		tb.mountVolumes(in, t.fileSystem)
		r = t.runOn(tb)
	})
	return r
}

func (t testCase) runOn(tb *testbed) result {
	bounded(func(ctx context.Context) {
		if t.backup {
			tb.startAged(ctx, "--backup-url=file://"+filepath.Dir(tb.Members[0].Data)+"/backup")
			// The first full backup must be over before the measurement.
			retry(ctx, func() { tb.backUp(ctx) })
		} else {
			tb.startAged(ctx)
		}
		if t.followers > 0 {
			tb.grow(ctx)
		}
		if t.prepare != nil {
			t.prepare(tb, ctx)
		}
	})

	// The members commit what their start has changed.
	time.Sleep(2 * time.Second)
	for _, v := range tb.volumes {
		v.Flush()
		if t.speed.IOPS > 0 {
			v.Throttle(t.speed)
		}
	}

	w := newWorkload(measuringSeed)
	return t.measure(tb, func() *phase { return &phase{members: tb.Members[:1+t.followers], workload: w, rate: t.rate} })
}

// around measures puts before and during an event.
func around(event func(*testbed, context.Context)) measurement {
	return func(tb *testbed, newPhase func() *phase) result {
		before, during := newPhase(), newPhase()
		before.observe(func(context.Context) { time.Sleep(*quiet) })
		during.observe(func(ctx context.Context) { event(tb, ctx) })

		during.failedPuts += before.failedPuts
		during.failedProbes += before.failedProbes
		return result{during.outcome, []reading{{p99Before, before.p99()}, {p99During, during.p99()}, {duration, during.duration.Seconds()}}}
	}
}

// measureStop times a SIGTERM that arrives under load, a third of -quiet into a compaction.
func measureStop(tb *testbed, newPhase func() *phase) result {
	m, p := tb.Members[0], newPhase()
	var took time.Duration
	p.observe(func(ctx context.Context) {
		time.Sleep(*quiet / 3)
		step.Must(m.Client.Compact(ctx, tb.agedRevision))
		time.Sleep(*quiet / 3)
		step.Require(!tb.hasCompacted(m), "the compaction ended before the signal: raise -objects or lower -quiet")

		p.abandon()
		began := time.Now()
		defer func() { took = time.Since(began) }()
		fault.Terminate(&m.Process)
	})
	return result{p.outcome, []reading{{stopDuration, took.Seconds()}}}
}

func measureEpoch(tb *testbed, newPhase func() *phase) result {
	m, p := tb.Members[0], newPhase()
	before := tb.volumes[0].Traffic()
	cpuBefore := m.CPU()
	p.observe(func(ctx context.Context) { p.failedPuts = p.workload.epoch(ctx, m, p.workload.draw) })

	traffic, puts := tb.volumes[0].Traffic(), float64(*objects)
	var backend syscall.Stat_t
	step.Check(syscall.Stat(tb.backend(m), &backend))
	return result{p.outcome, []reading{
		{operationsPerPut, float64(traffic.Operations-before.Operations) / puts},
		{kilobytesPerPut, float64(traffic.Bytes-before.Bytes) / 1e3 / puts},
		{cpuPerPut, float64((m.CPU() - cpuBefore).Microseconds()) / puts},
		{duration, p.duration.Seconds()},
		{backendSize, float64(backend.Blocks) * 512 / 1e6},
		{privateMemory, float64(p.privateBytes) / 1e6},
	}}
}

// compact removes the last epoch's history. Like Kubernetes, it does not ask for a physical compaction,
// so only the server logs tell when it is over.
func (tb *testbed) compact(ctx context.Context) {
	// A request that times out can still take effect.
	_, err := tb.Members[0].Client.Compact(ctx, tb.agedRevision)
	for _, m := range tb.Members {
		retry(ctx, func() {
			if !tb.hasCompacted(m) {
				step.Check(err)
				panic(m.Name + " has not finished the compaction")
			}
		})
	}
}

func (tb *testbed) hasCompacted(m *launcher.Member) bool {
	for line := range bytes.Lines(step.Must(os.ReadFile(m.Log))) {
		if bytes.Contains(line, []byte("finished scheduled compaction")) && bytes.Contains(line, fmt.Append(nil, `"compact-revision":`, tb.agedRevision)) {
			return true
		}
	}
	return false
}

// downloadSnapshot discards the bytes, as if the client were on another machine.
func (tb *testbed) downloadSnapshot(ctx context.Context) {
	snapshot := step.Must(tb.Members[0].Client.SnapshotWithVersion(ctx)).Snapshot
	defer snapshot.Close()
	step.Must(io.Copy(io.Discard, snapshot))
}

func (tb *testbed) defragment(ctx context.Context) {
	m := tb.Members[0]
	step.Must(m.Client.Defragment(ctx, m.ClientURL()))
}

func (tb *testbed) backUp(ctx context.Context) {
	command := launcher.Command(ctx, tb.Members[0].Program[0], "backup", "now",
		"--endpoints="+tb.Members[0].ClientURL(), "--command-timeout="+patience.String())
	command.Args[0] = "etcdctl"
	output, err := command.CombinedOutput()
	step.Require(err == nil, "etcdctl backup now failed: %v: %q", err, output)
}
