// The order of the steps, which bounds the disk space, and the preparations between them.

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
)

// Estimated file sizes, as shares of dbSize.
const backendShare, snapshotShare, backupShare = 0.5, 1.08, 0.17

type bench struct {
	ctx              context.Context
	keys             int
	disk, joinerDisk *disk
	// The cgroups of the member, of a joining member and of commands.
	serving, joining, tools launcher.Group
	// These have the same ports, so only one of them runs at a time.
	ox, etcd *member
	rows     []*row
	peak     atomic.Int64
}

func takesOver() bool { return *etcd != "" && chosen("oxetcd", "takeover", "renewal") }

// earlySteps run on the store with its history.
var earlySteps = []string{"restart", "gets", "list", "compaction"}

func needsHistory() bool {
	return *full || chosen("oxetcd", "snapshot", "defrag") || chosen("oxetcd", earlySteps...) || chosen("etcd", earlySteps...)
}

// spaceNeeded estimates the peak for the chosen steps in GB.
func spaceNeeded() float64 {
	late, peak := 0.5, 0.75*backendShare
	if *full {
		late = 1
	}
	if needsHistory() {
		peak *= 2
	}
	need := func(applies bool, store, files float64) {
		if applies {
			peak = max(peak, store*(backendShare+files))
		}
	}
	need(chosen("oxetcd", "snapshot") || chosen("etcd", earlySteps...), 1, snapshotShare)
	need(chosen("oxetcd", "join"), late, snapshotShare+backendShare)
	need(chosen("oxetcd", "restore"), late, backupShare+backendShare)
	need(chosen("etcd", "snapshot", "join", "defrag"), late, 2*snapshotShare)
	need(takesOver(), late, 2*snapshotShare+backendShare)
	return *size*peak + 2 // The WALs, and the puts beside the steps.
}

func (b *bench) run() {
	check(os.MkdirAll(*dir, 0o755))
	used, free := hostSpace()
	require(float64(used+free)/1e9 >= spaceNeeded(), "these steps need %.1f GB in %s, which has %.1f GB: lower -size or choose fewer -steps",
		spaceNeeded(), *dir, float64(used+free)/1e9)
	require(!exists(*dir+"/member.ext4") || *keep, "%s/member.ext4 holds a kept store: pass -keep or delete it", *dir)
	parent := runGroup()
	b.serving, b.joining, b.tools = parent+"/member", parent+"/joiner", parent+"/tools"
	for _, g := range []launcher.Group{parent, b.serving, b.joining, b.tools} {
		check(os.Mkdir(string(g), 0o755))
		defer os.Remove(string(g))
	}
	if launcher.HasCgroupsV2() {
		launcher.Group(launcher.Cgroups).Delegate()
		parent.Delegate()
	}
	withDisk("member", *keep, func(first *disk) {
		withDisk("joiner", false, func(second *disk) {
			b.disk, b.joinerDisk = first, second
			b.ox, b.etcd = b.member("oxetcd", "store"), b.member("etcd", "tmp-etcd")
			remove(b.disk.path + "/tmp-*")
			defer remove(b.disk.path + "/tmp-*")
			defer b.ox.Halt()
			defer b.etcd.Halt()
			b.sequence()
		})
	})
}

func (b *bench) member(server, data string) *member {
	return newMember(server, b.disk.path+"/"+data, 0, b.serving)
}

func (b *bench) sequence() {
	late := []string{"snapshot", "join", "defrag"}
	check(b.prepare("fill", time.Hour, b.fill))
	b.measure(b.ox, "restart", "gets", "list", "snapshot")
	if *full {
		b.measureEtcd("restart", "gets", "list", "snapshot", "join", "compaction", "defrag")
		b.etcd.discard()
		b.measure(b.ox, "join", "backup", "restore")
		b.measureTakeover()
		b.measure(b.ox, "compaction", "defrag")
		return
	}
	b.measureEtcd(earlySteps...)
	b.etcd.discard()
	b.measure(b.ox, "compaction", "defrag")
	// Reads that etcd could not do at the full size get another chance.
	for _, r := range slices.Backward(b.rows) {
		if r.server == "etcd" && r.failure != "" && (r.step == "gets" || r.step == "list") {
			late = slices.Insert(late, 0, r.step)
		}
	}
	if chosen("oxetcd", "join", "backup", "restore") || chosen("etcd", late...) || takesOver() {
		b.prepare("shrink the store", *oxetcdLimit, b.shrink)
	}
	b.measure(b.ox, "join", "backup", "restore")
	b.measureEtcd(late...)
	b.measureTakeover()
}

// guarded runs work until it ends, its time is up or the host's disk is nearly full.
func (b *bench) guarded(limit time.Duration, work func(context.Context)) error {
	check(context.Cause(b.ctx))
	ctx, cancel := context.WithCancelCause(b.ctx)
	defer cancel(nil)
	// This is not a deadline, because oxetcd would answer a defragmentation before it has finished.
	defer time.AfterFunc(limit, func() { cancel(fmt.Errorf("not finished after %.0f s", limit.Seconds())) }).Stop()
	go try(func() {
		for sleep(ctx, 200*time.Millisecond) {
			used, free := hostSpace()
			b.peak.Store(max(b.peak.Load(), used))
			if free < 500e6 {
				cancel(errors.New("the host ran out of disk space"))
			}
		}
	})
	err := try(func() { work(ctx) })
	check(context.Cause(b.ctx))
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// prepare runs work without limits on the disk and the memory.
func (b *bench) prepare(what string, limit time.Duration, work func(context.Context)) error {
	b.trim()
	b.limitMemory(false)
	began := time.Now()
	if err := b.guarded(limit, work); err != nil {
		err = fmt.Errorf("failed to %s: %w", what, err)
		log.Print(err)
		return err
	}
	if took := time.Since(began); took > time.Second {
		log.Printf("took %.0f s to %s", took.Seconds(), what)
	}
	return nil
}

func (b *bench) trim() {
	b.disk.trim()
	b.joinerDisk.trim()
}

func (b *bench) limitMemory(on bool) {
	var bytes int64
	if on {
		bytes = int64(*memory * (1 << 30))
	}
	for _, g := range []launcher.Group{b.serving, b.joining, b.tools} {
		g.Limit(bytes)
	}
}

// fill writes what the store lacks, so a kept store gets its history back after a compaction.
func (b *bench) fill(ctx context.Context) {
	marker := b.disk.path + "/size"
	if exists(marker) {
		require(read(marker) == fmt.Sprint(*size), "the kept store needs -size %s", read(marker))
	} else {
		b.ox.discard()
	}
	// Frequent Raft snapshots keep the WAL short, although its entries are large.
	b.ox.start("--unsafe-no-fsync", "--snapshot-count=100")
	defer b.ox.stop()
	b.ox.serve(ctx)
	if !exists(marker) {
		b.putAll(ctx, rand.Perm(b.keys))
		write(marker, *size)
	}
	if needsHistory() {
		keys := make([]int, max(0, int((*size*1e9-b.ox.dbSize(ctx))/meanPod)))
		for n := range keys {
			keys[n] = rand.IntN(b.keys)
		}
		b.putAll(ctx, keys)
	}
	b.ox.stop()
	b.ox.serve(ctx)
	log.Printf("%d keys, dbSize %.3f GB, backend %.3f GB", b.keys, b.ox.dbSize(ctx)/1e9, b.ox.inUse(ctx)/1e9)
}

func (m *member) compact(ctx context.Context) {
	must(m.Client.Compact(ctx, must(m.Client.Do(ctx, put(0))).Put().Header.Revision, clientv3.WithCompactPhysical()))
}

// dropHistory compacts the store unless an earlier step has.
func (m *member) dropHistory(ctx context.Context) {
	if m.dbSize(ctx) > *size*0.75e9 {
		m.compact(ctx)
	}
}

// shrink makes up for a compaction or defragmentation that was not chosen or has failed.
func (b *bench) shrink(ctx context.Context) {
	b.ox.serve(ctx)
	b.ox.dropHistory(ctx)
	if b.ox.metric(ctx, "oxetcd_store_file_size_bytes") > 1.3*b.ox.inUse(ctx) {
		b.ox.stop()
		b.tool(ctx, "utl", "defrag", "--data-dir", b.ox.Data)
	}
}

// handOver stops oxetcd, and makes etcd's data directory from its snapshot unless there is one.
func (b *bench) handOver() error {
	return b.prepare("make etcd's store", *oxetcdLimit, func(ctx context.Context) {
		defer b.ox.stop()
		if exists(b.etcd.Data) {
			return
		}
		b.ox.serve(ctx)
		if !exists(b.snapshotFile()) {
			b.ox.dropPuts(ctx)
			b.save(ctx, b.ox)
		}
		b.etcd.adopt(b.snapshotFile(), must(b.ox.Client.Status(ctx, b.ox.Address())).Header)
	})
}

// dropPuts compacts a compacted store again, because the puts beside the steps add 90 MB a minute.
func (m *member) dropPuts(ctx context.Context) {
	if m.dbSize(ctx) <= *size*0.75e9 {
		m.compact(ctx)
	}
}

func (b *bench) measureEtcd(names ...string) {
	defer remove(b.snapshotFile())
	if !chosen("etcd", names...) {
		return
	}
	if err := b.handOver(); err != nil {
		b.skip("etcd", err, names...)
		return
	}
	b.measure(b.etcd, names...)
}

func (b *bench) measureTakeover() {
	defer b.etcd.discard()
	if !takesOver() {
		if chosen("oxetcd", "takeover", "renewal") {
			log.Print("skipping the takeover and the renewal, which need -etcd")
		}
		return
	}
	hasRun := exists(b.etcd.Data) && b.rows[len(b.rows)-1].took > 0
	err := b.handOver()
	if err == nil && !hasRun {
		err = b.prepare("write with etcd", *oxetcdLimit, func(ctx context.Context) {
			b.etcd.serve(ctx)
			must(b.etcd.Client.Do(ctx, put(0)))
		})
	}
	b.etcd.stop()
	if err != nil {
		b.skip("oxetcd", err, "takeover", "renewal")
		return
	}
	if !*keep && !*full {
		b.ox.discard()
	}
	m := b.member("oxetcd", "tmp-etcd")
	defer m.Halt()
	b.trim()
	if r := b.record(m, "takeover"); r.failure != "" {
		b.skip("oxetcd", errors.New("the takeover failed"), "renewal")
	} else if chosen("oxetcd", "renewal") {
		b.record(m, "renewal")
	}
}

// measure runs those of the steps that are chosen.
func (b *bench) measure(m *member, names ...string) {
	defer remove(b.backupDir())
	for n, name := range names {
		if !chosen(m.server, name) {
			continue
		}
		// etcd reads its whole file at every start, so its first start is measured as its restart.
		if m.server == "oxetcd" || name != "restart" {
			if err := b.prepare("start "+m.server+" without limits", m.timeLimit(), m.serve); err != nil {
				b.skip(m.server, err, names[n:]...)
				return
			}
		}
		b.record(m, name)
	}
}

func (m *member) timeLimit() time.Duration {
	if m.server == "etcd" {
		return *etcdLimit
	}
	return *oxetcdLimit
}

func (b *bench) record(m *member, name string) *row {
	r := &row{step: name, server: m.server}
	err := b.guarded(m.timeLimit(), func(ctx context.Context) { actions[name](trial{b, r, ctx, m}) })
	if err != nil {
		r.failure = err.Error()
		if name == "defrag" || name == "compaction" { // These would continue beside the next step.
			m.Halt()
			remove(m.db() + ".tmp*")
		}
	}
	b.add(r)
	// Other failures of etcd are results, but this is one of the benchmark.
	if errors.Is(err, fault.ErrMissed) {
		panic(err)
	}
	return r
}

func (b *bench) skip(server string, cause error, names ...string) {
	for _, name := range names {
		if chosen(server, name) {
			b.add(&row{step: name, server: server, failure: "not run: " + cause.Error()})
		}
	}
}

func (b *bench) add(r *row) {
	b.rows = append(b.rows, r)
	log.Print(r)
}
