// The members of a case, each on a volume of its own.

package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

type testbed struct {
	*launcher.Cluster
	volumes []*fault.Disk
	// agedRevision is the last revision of the aged store.
	agedRevision int64
}

func newTestbed(s launcher.Server, size int, dir, name string) *testbed {
	tb := &testbed{Cluster: launcher.NewCluster(s, size, dir, filepath.Join(*logs, name+"-"+s.Name))}
	tb.AddFlags(strings.Fields(*serverFlags[s.Name])...)
	for _, m := range tb.Members {
		step.Check(os.RemoveAll(m.Log))
		m.Launch = func(command *exec.Cmd) error {
			command.Env = os.Environ()
			return command.Start()
		}
	}
	return tb
}

func (tb *testbed) mountVolumes(in *fault.Injector, kind fault.FileSystem) {
	for _, m := range tb.Members {
		v := in.Disk(m)
		v.MountVolume(m.Data, kind)
		tb.volumes = append(tb.volumes, v)
		m.Data = filepath.Join(m.Data, "data")
	}
}

// start closes the client of the member's previous process.
func start(m *launcher.Member, flags ...string) {
	m.Disconnect()
	step.Check(m.Start(flags...))
}

func (tb *testbed) backend(m *launcher.Member) string {
	return filepath.Join(m.Data, "member/snap/db")
}

// startAged starts the first member on a copy of the aged store, which is then in the page cache.
func (tb *testbed) startAged(ctx context.Context, flags ...string) {
	m := tb.Members[0]
	run("cp", "-a", agedStore(tb.Server)+"/.", m.Data)
	start(m, flags...)
	m.AwaitService(clientv3.Config{})
	step.Must(m.Client.MemberUpdate(ctx, m.ID, []string{m.PeerURL()}))

	found := step.Must(m.Client.Get(ctx, keyPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly()))
	step.Require(found.Count == int64(*objects), "%s has %d objects: remove it, or set -objects", agedStore(tb.Server), found.Count)
	tb.agedRevision = found.Header.Revision
}

// join adds the nth member as a learner, and returns once it votes and serves reads.
func (tb *testbed) join(ctx context.Context, n int) {
	leader, m := tb.Members[0], tb.Members[n]
	var added *clientv3.MemberAddResponse
	retry(ctx, func() { added = step.Must(leader.Client.MemberAddAsLearner(ctx, []string{m.PeerURL()})) })
	start(m, launcher.InitialCluster(tb.Members[:n+1]), "--initial-cluster-state=existing")
	m.AwaitConnection(clientv3.Config{})

	// The first round waits for the snapshot, and the second for what was written meanwhile.
	for range 2 {
		target := revision(ctx, leader)
		retry(ctx, func() {
			// After a snapshot, etcd begins to serve only once it has applied another entry.
			step.Must(leader.Client.Delete(ctx, "none"))
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			step.Require(revision(brief, m) >= target, "%s has not caught up", m.Name)
		})
	}

	retry(ctx, func() { step.Must(leader.Client.MemberPromote(ctx, added.Member.ID)) })
	retry(ctx, func() { step.Must(m.Client.Get(ctx, "none")) })
}

// grow adds the other members. A snapshot can give them a young backend, so they then get a copy of
// the leader's, while all are stopped at the same entry.
func (tb *testbed) grow(ctx context.Context) {
	leader, followers := tb.Members[0], tb.Members[1:]
	for n := range followers {
		tb.join(ctx, n+1)
	}

	for _, m := range followers {
		step.Must(m.Client.Get(ctx, "none"))
	}
	for _, m := range slices.Backward(tb.Members) {
		fault.Terminate(&m.Process)
	}
	for _, m := range followers {
		run("cp", tb.backend(leader), tb.backend(m))
	}

	for _, m := range tb.Members {
		start(m)
	}
	tb.AwaitService()
}

func revision(ctx context.Context, m *launcher.Member) int64 {
	return step.Must(m.Client.Get(ctx, "none", clientv3.WithSerializable())).Header.Revision
}

// bounded gives the work a context that ends after -patience.
func bounded(work func(context.Context)) { within(*patience, work) }

func within(limit time.Duration, work func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	work(ctx)
}

func run(args ...string) {
	bounded(func(ctx context.Context) { runUntil(ctx, args...) })
}

func runUntil(ctx context.Context, args ...string) {
	output, err := launcher.Command(ctx, args...).CombinedOutput()
	step.Require(err == nil, "%s failed: %v: %s", args[0], err, output)
}

// retry repeats a step until it succeeds or the context ends.
func retry(ctx context.Context, work func()) {
	for err := step.Try(work); err != nil; err = step.Try(work) {
		step.Require(step.Sleep(ctx, 100*time.Millisecond), "timed out: %v", err)
	}
}
