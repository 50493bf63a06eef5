// A testbed: the cluster of one server at one size, and what its cases share.

package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// The names of the servers.
const (
	ours   = "oxetcd"
	theirs = "etcd"
)

// patience limits the duration of a case.
const patience = 5 * time.Minute

type bed struct {
	// Client is connected to the leader, or to the proxy under test.
	*clientv3.Client
	// ctx ends with the case.
	ctx    context.Context
	group  group
	cases  []testCase
	server launcher.Server
	large  bool
	// n is N or 10N.
	n       int
	dir     string
	hasTurn bool

	cluster *launcher.Cluster
	// member is the leader.
	member *launcher.Member
	http   *http.Client
	// measured are the processes whose cost counts as the server's.
	measured []*launcher.Process
	// environment is added to that of members and commands.
	environment []string
	// command has the cost of the commands that the case has run.
	command cost
	// profile, if set, is the file for the profile of the case.
	profile string

	cleanupLock sync.Mutex
	cleanups    []func()

	// A group's cases use some of these.
	store      store
	user       *clientv3.Client
	users      int
	watching   *clientv3.Client
	events     atomic.Int64
	dueEvents  int64
	cgroup     launcher.Group
	restored   *launcher.Member
	consoleURL string
	backupURL  string
}

// try gives the work a new context, and returns its failure.
func (b *bed) try(work func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	b.ctx = ctx
	return step.Try(work)
}

func (b *bed) start() {
	step.Check(os.Mkdir(b.dir, 0o700))
	b.cluster = b.newCluster("cluster", cmp.Or(b.group.members, 1))
	b.member = b.cluster.Members[0]
	b.linkTools()
	if b.group.configure != nil {
		b.group.configure(b)
	}

	b.cluster.Found()
	b.cluster.AwaitService()
	b.member = b.cluster.AwaitLeader()
	b.Client = b.member.Client
	for _, m := range b.cluster.Members {
		b.measured = append(b.measured, &m.Process)
	}

	b.http = &http.Client{Transport: &http.Transport{
		TLSClientConfig:     b.cluster.ClientConfig.TLS.Clone(),
		DisableCompression:  true,
		MaxIdleConnsPerHost: 64,
	}}
	b.atEnd(b.http.CloseIdleConnections)
}

// newCluster does not start the members.
func (b *bed) newCluster(name string, size int) *launcher.Cluster {
	cluster := launcher.NewCluster(b.server, size, b.path(name), b.path(name))
	b.atEnd(cluster.Close)
	for _, m := range cluster.Members {
		m.Launch = b.launch
	}
	return cluster
}

func (b *bed) launch(command *exec.Cmd) error {
	command.Env = slices.Concat(command.Env, []string{"TMPDIR=" + b.dir}, b.environment)
	return command.Start()
}

func (b *bed) atEnd(cleanup func()) {
	b.cleanupLock.Lock()
	defer b.cleanupLock.Unlock()
	b.cleanups = append(b.cleanups, cleanup)
}

func (b *bed) close() {
	for _, cleanup := range slices.Backward(b.cleanups) {
		cleanup()
	}
	step.Check(os.RemoveAll(b.dir))
}

func (b *bed) path(name string) string { return filepath.Join(b.dir, name) }

// withFlags returns a group's configure.
func withFlags(flags ...string) func(*bed) {
	return func(b *bed) { b.cluster.AddFlags(flags...) }
}

// connect returns another client, by default of the same endpoint.
func (b *bed) connect(config clientv3.Config) *clientv3.Client {
	if config.Endpoints == nil {
		config.Endpoints = b.Endpoints()
	}
	config.Logger = zap.NewNop()
	client := step.Must(clientv3.New(config))
	b.atEnd(func() { client.Close() })
	return client
}

func (b *bed) await(what string, pause time.Duration, condition func() bool) {
	for !condition() {
		step.Require(step.Sleep(b.ctx, pause), "timed out waiting for %s", what)
	}
}

// logEnd returns the last lines of a process for a message.
func logEnd(p *launcher.Process) string {
	output := step.Must(os.ReadFile(p.Log))
	return fmt.Sprintf("its log ends with: %s", output[max(len(output)-1000, 0):])
}

func expect[T comparable](what string, actual, expected T) {
	if actual != expected {
		panic(fmt.Errorf("%s is %.200s instead of %.200s", what, fmt.Sprint(actual), fmt.Sprint(expected)))
	}
}

func times[T any](count int, item func(int) T) []T {
	items := make([]T, count)
	for at := range items {
		items[at] = item(at)
	}
	return items
}
