// The measured steps.

package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
)

// A trial is one step on one member. It fills in its row.
type trial struct {
	*bench
	*row
	ctx context.Context
	m   *member
}

var actions = map[string]func(trial){
	"restart": trial.restart, "gets": trial.gets, "list": trial.list, "snapshot": trial.snapshot,
	"compaction": trial.compaction, "defrag": trial.defrag, "join": trial.join, "backup": trial.backup,
	"restore": trial.restore, "takeover": trial.takeover, "renewal": trial.renewal,
}

// readTime bounds the gets and the list.
const readTime = 10 * time.Second

func (b *bench) snapshotFile() string { return b.disk.path + "/tmp-snapshot" }
func (b *bench) backupDir() string    { return b.disk.path + "/tmp-backup" }
func (b *bench) backupSize() float64  { return largest(b.backupDir() + "/v1/*/base/*/db") }

// hasBackup looks for the object that is written once the full backup has been read back.
func (b *bench) hasBackup() bool { return largest(b.backupDir()+"/v1/*/base/*/info.json") > 0 }

func (b *bench) tool(ctx context.Context, args ...string) {
	output, err := launcher.Command(ctx, b.tools.Enter(*oxetcd, args...)...).CombinedOutput()
	text := strings.TrimSpace(string(output))
	require(err == nil, "%s %s failed: %v: %s", args[0], args[1], err, text[strings.LastIndex(text, "\n")+1:])
}

func (b *bench) save(ctx context.Context, m *member) {
	defer remove(b.snapshotFile() + ".*")
	b.tool(ctx, "ctl", "snapshot", "save", b.snapshotFile(), "--endpoints", m.Address())
}

// timed runs work on throttled disks, and records its time and the traffic of the busier disk.
func (t trial) timed(withPuts bool, work func()) {
	for _, d := range []*disk{t.disk, t.joinerDisk} {
		d.limit(true)
		defer d.limit(false)
	}
	if withPuts {
		defer t.startPuts(t.m, t.row)()
	}
	own, joiner, began := t.disk.meter(), t.joinerDisk.meter(), time.Now()
	defer func() {
		t.took, t.moved = time.Since(began), own()
		if joiner().total() > t.moved.total() {
			t.moved = joiner()
		}
	}()

	work()
	own().requireLimited(time.Since(began))
	joiner().requireLimited(time.Since(began))
}

// offline measures from a cold cache until the member serves. No member may be running.
func (t trial) offline(before func()) {
	t.disk.remount()
	t.limitMemory(true)
	t.timed(false, func() {
		before()
		t.m.serve(t.ctx)
	})
	t.store = t.m.dbSize(t.ctx)
}

// cool empties the cache of the running member, so that a step does not depend on the one before it.
func (t trial) cool() {
	t.store = t.m.dbSize(t.ctx)
	t.serving.Evict()
	t.tools.Evict()
	t.disk.settle(t.ctx)
	t.limitMemory(true)
}

// warm leaves only the working set in the cache. Its result logs how much of that has been evicted since.
func (t trial) warm() (report func()) {
	t.cool()
	if t.server == "etcd" {
		return func() {}
	}
	cold := t.readHot(t.ctx, t.m)
	require(cold > 0, "%w: the working set stayed in the cache", fault.ErrMissed)
	before := t.readHot(t.ctx, t.m)
	return func() {
		log.Printf("%s: %.0f%% of the working set came from the disk again (%.0f%% before the step; 100%% is %.0f MB)",
			t.step, 100*t.readHot(t.ctx, t.m)/cold, 100*before/cold, cold/1e6)
	}
}

func (t trial) online(work func()) {
	report := t.warm()
	t.timed(true, work)
	report()
	t.verify(t.ctx, t.m)
}

func (t trial) restart() {
	var revision int64
	if t.m.Running() {
		// On average, a crash leaves half of --snapshot-count entries to be read from the WAL.
		parallel(16, min(5000, t.keys/20), func(int) { must(t.m.Client.Do(t.ctx, put(rand.IntN(t.keys)))) })
		revision = t.m.revision(t.ctx)
		fault.Kill(&t.m.Process)
		t.m.Disconnect()
	} else {
		t.store, t.note = largest(t.m.db()), "first start on the snapshot"
		t.needed = t.store
	}
	t.offline(func() {})
	t.needed = t.m.inUse(t.ctx)
	require(t.m.revision(t.ctx) >= revision, "acknowledged writes were lost")
	t.verify(t.ctx, t.m)
}

func (t trial) gets() {
	var count, returned float64
	keys := rand.Perm(t.keys)[:t.keys/20]
	t.cool()
	t.timed(true, func() {
		for began := time.Now(); len(keys) > 0 && time.Since(began) < readTime; keys = keys[1:] {
			returned += t.m.get(t.ctx, keys[0])
			count++
		}
	})
	require(t.moved.read > 0, "%w: the keys stayed in the cache", fault.ErrMissed)
	t.note = fmt.Sprintf("%.0f gets read %.2f times their size", count, t.moved.read/returned)
}

func (t trial) list() {
	var returned float64
	t.online(func() {
		from, revision := prefix, t.m.revision(t.ctx)
		for began := time.Now(); returned < *size*1e9/30 && time.Since(began) < readTime; {
			page := must(t.m.Client.Get(t.ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
				clientv3.WithLimit(500), clientv3.WithRev(revision))).Kvs
			require(len(page) == 500, "a page has %d of 500 keys", len(page))
			returned += verified(page)
			from = string(page[len(page)-1].Key) + "\x00"
		}
	})
	t.note = fmt.Sprintf("%.0f MB read %.2f times their size", returned/1e6, t.moved.read/returned)
}

func (t trial) snapshot() {
	if t.server == "etcd" { // Only oxetcd's snapshot is used again.
		defer remove(t.snapshotFile())
	}
	input := t.m.inUse(t.ctx)
	t.online(func() { t.save(t.ctx, t.m) })
	file := largest(t.snapshotFile())
	require(file > 0.9*t.store, "the snapshot has only %.0f bytes", file)
	log.Printf("the snapshot has %.3f GB, %.3f times dbSize", file/1e9, file/t.store)
	t.needed = input + file
}

func (t trial) compaction() {
	t.needed, t.paced = t.m.inUse(t.ctx), true
	t.online(func() { t.m.compact(t.ctx) })
}

func (t trial) defrag() {
	t.m.dropHistory(t.ctx)
	t.needed, t.paced = 2*t.m.inUse(t.ctx), true
	if t.server == "etcd" && !*full {
		t.note = "the file had no history"
	}
	t.online(func() { must(t.m.Client.Defragment(t.ctx, t.m.Address())) })
}

// removeLearners also runs after a step's context has ended. If it fails, the next join tries again.
func (m *member) removeLearners() {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	for _, other := range must(m.Client.MemberList(ctx)).Members {
		if other.IsLearner {
			must(m.Client.MemberRemove(ctx, other.ID))
		}
	}
}

func (t trial) join() {
	joiner := newMember(t.server, t.joinerDisk.path+"/joiner", 1, t.joining)
	t.m.removeLearners()
	defer try(t.m.removeLearners)
	defer joiner.discard()
	var received float64
	t.online(func() {
		must(t.m.Client.MemberAddAsLearner(t.ctx, []string{joiner.PeerURL()}))
		joiner.start("--initial-cluster-state=existing", "--initial-cluster="+t.m.Entry()+","+joiner.Entry())
		// The second round covers the writes that were made during the transfer.
		for range 2 {
			latest := must(t.m.Client.Get(t.ctx, key(0))).Header.Revision
			joiner.await(t.ctx, func() bool {
				received = max(received, largest(joiner.Data+"/member/snap/*"))
				return joiner.revision(t.ctx, clientv3.WithSerializable()) >= latest
			})
		}
	})
	t.verify(t.ctx, joiner)
	t.needed = 2 * max(received, t.store) // A small file can come and go between two polls.
	if t.server == "oxetcd" {
		t.needed += joiner.inUse(t.ctx)
	}
}

// startBackup restarts the member with a backup URL, upon which it takes a full backup.
func (t trial) startBackup() {
	t.m.stop()
	remove(t.backupDir())
	t.m.start("--backup-url=file://"+t.backupDir(), "--backup-verify-interval=0")
	t.m.serve(t.ctx)
}

func (t trial) backup() {
	defer t.m.stop()
	input, report := t.m.inUse(t.ctx), t.warm()
	t.startBackup()
	t.timed(true, func() { t.m.await(t.ctx, t.hasBackup) })
	report()
	log.Printf("the full backup has %.3f GB", t.backupSize()/1e9)
	t.needed = input + 2*t.backupSize()
}

func (t trial) restore() {
	defer t.m.stop()
	if !t.hasBackup() {
		t.startBackup()
		t.m.await(t.ctx, t.hasBackup)
	}
	t.m.stop()
	t.m = t.member("oxetcd", "tmp-restore/restored")
	defer remove(t.disk.path + "/tmp-restore")
	defer t.m.Halt()
	t.offline(func() {
		began := time.Now()
		t.tool(t.ctx, append([]string{"utl", "restore", "--from=file://" + t.backupDir()}, t.m.Identity()...)...)
		log.Printf("etcdutl took %.1f s", time.Since(began).Seconds())
	})
	t.needed = t.backupSize() + t.m.inUse(t.ctx)
	t.verify(t.ctx, t.m)
}

func (t trial) takeover() {
	input := largest(t.m.db())
	remove(t.m.Log)
	t.offline(func() {})
	t.needed = input + t.m.inUse(t.ctx)
	if !chosen("oxetcd", "renewal") { // The renewal has begun, so its measurement cannot wait.
		t.verify(t.ctx, t.m)
	}
}

func (t trial) renewal() {
	var input float64
	t.timed(true, func() {
		t.store, input = t.m.dbSize(t.ctx), t.m.inUse(t.ctx)
		t.m.await(t.ctx, func() bool {
			text := read(t.m.Log)
			require(!strings.Contains(text, "failed to renew") && !strings.Contains(text, "removed the etcd database"),
				"the renewal failed; see the server log")
			return strings.Contains(text, "renewed the etcd database")
		})
	})
	t.needed = input + largest(t.m.db())
	t.verify(t.ctx, t.m)
}
