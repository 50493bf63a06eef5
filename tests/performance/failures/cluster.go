// A new cluster for each round.

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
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

type cluster struct {
	variant
	// ctx limits the requests that set up and verify a round.
	ctx    context.Context
	cancel context.CancelFunc
	dir    string
	tls    *tls.Config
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
	var flags, peers []string
	if v.scheme == "https" {
		flags, c.tls = certify(dir)
	}
	url := func(port int) string { return fmt.Sprintf("%s://127.0.0.1:%d", v.scheme, port) }
	for n := range v.size {
		m := &member{name: fmt.Sprint("m", n), clientPort: newPort(), peerPort: newPort()}
		m.url, m.log = url(m.clientPort), logPrefix+"-"+m.name+".log"
		m.command = []string{
			program, "--name", m.name, "--data-dir", filepath.Join(dir, m.name),
			"--listen-client-urls", m.url, "--advertise-client-urls", m.url,
			"--listen-peer-urls", url(m.peerPort), "--initial-advertise-peer-urls", url(m.peerPort),
		}
		c.members, peers = append(c.members, m), append(peers, m.name+"="+url(m.peerPort))
	}
	for _, m := range c.members {
		m.command = slices.Concat(m.command, flags, []string{"--initial-cluster", strings.Join(peers, ",")})
	}
	return c
}

// start returns the leader and the followers when all of them serve clients.
func (c *cluster) start(flags ...string) (*member, []*member) {
	for _, m := range c.members {
		m.command = append(m.command, flags...)
		m.start()
	}
	for _, m := range c.members {
		m.connect(c.tls)
		await(m.name+" to serve", func(ctx context.Context) bool {
			response, err := m.client.Put(ctx, "ready", "")
			if err == nil {
				m.id = response.Header.MemberId
			}
			return err == nil
		})
	}
	c.putFirst(c.leaderID())
	return c.members[0], c.members[1:]
}

func (c *cluster) transferTo(transferee *member) {
	must(c.members[0].client.MoveLeader(c.ctx, transferee.id))
	c.putFirst(transferee.id)
	// The load must not begin before every member knows the new leader.
	for _, m := range c.members {
		must(m.client.Get(c.ctx, "ready"))
	}
}

func (c *cluster) putFirst(id uint64) {
	leader := slices.IndexFunc(c.members, func(m *member) bool { return m.id == id })
	c.members[0], c.members[leader] = c.members[leader], c.members[0]
}

func (c *cluster) leaderID() uint64 {
	return must(c.members[0].client.Status(c.ctx, c.members[0].url)).Leader
}

func (c *cluster) close() {
	c.cancel()
	for _, m := range c.members {
		m.kill()
		if m.client != nil {
			m.client.Close()
		}
	}
	check(os.RemoveAll(c.dir))
}
