// A new cluster for each round.

package main

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

type variant struct {
	name, title string
	usesTLS     bool
	size        int
	// The time between two writes of a client.
	interval time.Duration
}

var variants = []variant{
	{"three", "3", false, 3, 10 * time.Millisecond},
	{"tls", "3, TLS", true, 3, 10 * time.Millisecond},
	{"five", "5", false, 5, 20 * time.Millisecond},
}

// A setting is what a round runs on, and what happens in it.
type setting struct {
	variant
	credentials
	failure
}

type testbed struct {
	*launcher.Cluster
	setting
	// ctx limits the requests that set up and verify a round.
	ctx context.Context
	// The roles before the failure. The bystander is a follower, and never the victim.
	leader, victim, bystander *launcher.Member
	// The members that the preparation has stopped.
	absent []*launcher.Member

	injector *fault.Injector
	links    *fault.Links
	disk     *fault.Disk
	workers  crowd
}

// run starts a cluster for a round. It returns why that was not measured, as when a fault did not strike.
func (s setting) run(server launcher.Server, name string, round func(*testbed)) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	cluster := launcher.NewCluster(server, s.size, filepath.Join(work, name), filepath.Join(*logs, name))
	defer cluster.Close()
	defer cancel()

	return step.Try(func() {
		fault.Scope(func(in *fault.Injector) {
			tb := &testbed{Cluster: cluster, setting: s, ctx: ctx, injector: in}
			tb.configure()
			tb.Found()
			tb.AwaitService()
			tb.assignRoles()

			if s.prepare != nil {
				s.prepare(tb)
			}
			round(tb)
			if s.verify != nil {
				s.verify(tb)
			}
		})
	})
}

func (tb *testbed) configure() {
	// The keepalive settings are those of Kubernetes' API server.
	tb.ClientConfig = clientv3.Config{DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	if tb.usesTLS || tb.credentials.name == "certificate" {
		tb.UseTLS("root")
	}
	tb.AddFlags(slices.Concat(tb.flags, tb.loginFlags())...)
	if tb.replaces && tb.Server.Name == "oxetcd" {
		tb.AddFlags("--replace-slow-leader")
	}

	if tb.usesLinks {
		tb.links = tb.injector.Links(tb.Members...)
	}
	if tb.slowsSyncs {
		tb.disk = tb.injector.Disk(tb.Members[0])
		tb.disk.InterceptSyncs()
	}
}

func (tb *testbed) assignRoles() {
	tb.leader = tb.AwaitLeader()
	// The first member got the slow disk before it was known who would lead.
	if slow := tb.Members[0]; tb.slowsSyncs && tb.leads != (tb.leader == slow) {
		tb.transferTo(tb.Others(tb.leader)[0])
	}

	followers := tb.Others(tb.leader)
	tb.bystander = followers[len(followers)-1]
	tb.victim = followers[0]
	if tb.leads {
		tb.victim = tb.leader
	}
}

func (tb *testbed) transferTo(transferee *launcher.Member) {
	step.Must(tb.leader.Client.MoveLeader(tb.ctx, transferee.ID))
	tb.leader = transferee
	// The load must not begin before every member knows the new leader.
	for _, m := range tb.Members {
		step.Must(m.Client.Get(tb.ctx, "ready"))
	}
}

// confirmLeader returns the term.
func (tb *testbed) confirmLeader() uint64 {
	status := tb.leader.Status(tb.ctx)
	step.Require(status.Leader == tb.leader.ID, "the leader changed before the failure")
	return status.RaftTerm
}

// startAgain returns when the members are ready. It does not write, because that may need a login.
func (tb *testbed) startAgain(members ...*launcher.Member) {
	for _, m := range members {
		step.Check(m.Start())
	}
	for _, m := range members {
		m.Disconnect()
		m.AwaitConnection(tb.ClientConfig)
		step.Await(m.Name+" to serve", func(context.Context) bool { return tb.shows(m, "/readyz", "ok") })
	}
}

// shows reports whether a page of the member has the line. These pages need no login.
func (tb *testbed) shows(m *launcher.Member, path, line string) bool {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: tb.ClientConfig.TLS.Clone(), DisableKeepAlives: true}}
	response, err := client.Get(m.ClientURL() + path)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	page, _ := io.ReadAll(response.Body)
	return slices.Contains(strings.Split(string(page), "\n"), line)
}

// awaitMetric returns the first of the members whose metrics have the line.
func (tb *testbed) awaitMetric(line string, among ...*launcher.Member) *launcher.Member {
	var index int
	step.Await(line, func(context.Context) bool {
		index = slices.IndexFunc(among, func(m *launcher.Member) bool { return tb.shows(m, "/metrics", line) })
		if index < 0 {
			time.Sleep(200 * time.Millisecond)
		}
		return index >= 0
	})
	return among[index]
}

func (tb *testbed) awaitLeaderAmong(among ...*launcher.Member) *launcher.Member {
	return tb.awaitMetric("etcd_server_is_leader 1", among...)
}

// roles returns the leader and the followers.
func (tb *testbed) roles() (*launcher.Member, []*launcher.Member) {
	leader := tb.awaitLeaderAmong(tb.Members...)
	return leader, tb.Others(leader)
}

func list(client *clientv3.Client, prefix string) (kvs []*mvccpb.KeyValue) {
	step.Await("the keys under "+prefix, func(ctx context.Context) bool {
		response, err := client.Get(ctx, prefix, clientv3.WithPrefix())
		if err == nil {
			kvs = response.Kvs
		}
		return err == nil
	})
	return kvs
}

// versionsOf returns how often each key was written.
func versionsOf(kvs []*mvccpb.KeyValue) map[string]int64 {
	versions := map[string]int64{}
	for _, kv := range kvs {
		versions[string(kv.Key)] = kv.Version
	}
	return versions
}
