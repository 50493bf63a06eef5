// A new cluster for each round.

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
)

type variant struct {
	name, title, scheme string
	size                int
	// The time between two writes of a client.
	interval time.Duration
}

var variants = []variant{
	{"three", "3", "http", 3, 10 * time.Millisecond},
	{"tls", "3, TLS", "https", 3, 10 * time.Millisecond},
	{"five", "5", "http", 5, 20 * time.Millisecond},
}

type member struct {
	launcher.Member
	disk *disk // Nil unless the event delays its syncs.
	id   uint64
}

// group is the process's group ID, by which the firewall recognizes its connections.
func (m *member) group() uint32 { return uint32(m.PeerPort) }

func (m *member) launch(command *exec.Cmd) error {
	// This also removes the parent-death signal, which the end of a disk's thread would trigger.
	// The PID namespace ends the members instead.
	command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: m.group()}}
	if m.disk != nil {
		return m.disk.start(command)
	}
	return command.Start()
}

func (m *member) awaitExit() {
	await(m.Name+" to exit", func(context.Context) bool { return !m.Running() })
}

type cluster struct {
	variant
	// ctx limits the requests that set up and verify a round.
	ctx    context.Context
	cancel context.CancelFunc
	dir    string
	tls    *tls.Config
	flags  []string
	// The member that leads before the failure comes first.
	members []*member
}

var portsUsed int

// newPort returns a port below the ephemeral range that no recent round has used.
func newPort() int {
	portsUsed++
	return 10000 + portsUsed%20000
}

func newCluster(s server, v variant, dir, logPrefix string) *cluster {
	c := &cluster{variant: v, dir: dir}
	c.ctx, c.cancel = context.WithTimeout(context.Background(), 5*time.Minute)
	// Under this name, oxetcd takes etcd's command line.
	program := filepath.Join(dir, "etcd")
	check(os.Mkdir(dir, 0o700))
	check(os.Symlink(must(filepath.Abs(s.binary)), program))
	if v.scheme == "https" {
		c.flags, c.tls = certify(dir)
	}
	var entries []string
	for n := range v.size {
		name := fmt.Sprint("m", n)
		m := &member{Member: launcher.Member{Program: []string{program}, Name: name, Data: filepath.Join(dir, name),
			Scheme: v.scheme, ClientPort: newPort(), PeerPort: newPort()}}
		m.Log, m.Launch = logPrefix+"-"+name+".log", m.launch
		c.members, entries = append(c.members, m), append(entries, m.Entry())
	}
	c.flags = append(c.flags, "--initial-cluster="+strings.Join(entries, ","))
	return c
}

// start returns the leader and the followers when all of them serve clients.
func (c *cluster) start(flags ...string) (*member, []*member) {
	c.flags = append(c.flags, flags...)
	for _, m := range c.members {
		c.startMember(m)
	}
	// The keepalive settings are those of Kubernetes' API server.
	config := clientv3.Config{TLS: c.tls, DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	for _, m := range c.members {
		await(m.Name+" to listen", func(context.Context) bool {
			if !m.Running() {
				panic(fmt.Sprintf("%s exited: %s", m.Name, must(os.ReadFile(m.Log))))
			}
			return m.Connect(config) == nil
		})
		await(m.Name+" to serve", func(ctx context.Context) bool {
			response, err := m.Client.Put(ctx, "ready", "")
			if err == nil {
				m.id = response.Header.MemberId
			}
			return err == nil
		})
	}
	c.putFirst(c.leaderID())
	return c.members[0], c.members[1:]
}

// startMember begins a new log, so that no check finds a message of an earlier process.
func (c *cluster) startMember(m *member) {
	check(os.RemoveAll(m.Log))
	check(m.Start(c.flags...))
}

func (c *cluster) transferTo(transferee *member) {
	must(c.members[0].Client.MoveLeader(c.ctx, transferee.id))
	c.putFirst(transferee.id)
	// The load must not begin before every member knows the new leader.
	for _, m := range c.members {
		must(m.Client.Get(c.ctx, "ready"))
	}
}

func (c *cluster) putFirst(id uint64) {
	leader := slices.IndexFunc(c.members, func(m *member) bool { return m.id == id })
	c.members[0], c.members[leader] = c.members[leader], c.members[0]
}

func (c *cluster) leaderID() uint64 {
	return must(c.members[0].Client.Status(c.ctx, c.members[0].ClientURL())).Leader
}

func (c *cluster) close() {
	c.cancel()
	for _, m := range c.members {
		m.Kill()
		if m.Client != nil {
			m.Client.Close()
		}
	}
	check(os.RemoveAll(c.dir))
}
