// The members of a new cluster, for a program that has called Isolate.

package launcher

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

var portsUsed atomic.Int64

// NewPort returns a port below the ephemeral range that no recent cluster has used.
func NewPort() int { return 10000 + int(portsUsed.Add(1)%20000) }

// A Cluster has members of one server, whose data is in one directory.
type Cluster struct {
	Server  Server
	Dir     string
	Members []*Member
	// ClientConfig has the settings with which AwaitService connects.
	ClientConfig clientv3.Config
	// KeyType is that of the certificates of UseTLS.
	KeyType KeyType
}

// NewCluster creates the directory, and does not start the members.
func NewCluster(s Server, size int, dir, logPrefix string) *Cluster {
	// Under this name, oxetcd takes etcd's command line.
	program := filepath.Join(dir, "etcd")
	step.Check(os.Mkdir(dir, 0o700))
	step.Check(os.Symlink(step.Must(filepath.Abs(s.Binary)), program))

	c := &Cluster{Server: s, Dir: dir}
	for n := range size {
		name := fmt.Sprint("m", n)
		m := &Member{Program: []string{program}, Name: name, Data: filepath.Join(dir, name),
			Scheme: "http", ClientPort: NewPort(), PeerPort: NewPort()}
		m.Log = logPrefix + "-" + name + ".log"
		c.Members = append(c.Members, m)
	}
	return c
}

// AddFlags gives the flags to every member, from its next start on.
func (c *Cluster) AddFlags(flags ...string) {
	for _, m := range c.Members {
		m.Flags = append(m.Flags, flags...)
	}
}

// UseTLS makes clients and peers use mutual TLS, with the files of Certify. It must precede Found.
func (c *Cluster) UseTLS(commonName string) {
	flags, config := c.KeyType.Certify(c.Dir, commonName)
	c.AddFlags(flags...)
	c.ClientConfig.TLS = config
	for _, m := range c.Members {
		m.Scheme = "https"
	}
}

// Found starts all members as a new cluster, and does not wait until they listen.
func (c *Cluster) Found() {
	c.AddFlags(InitialCluster(c.Members))
	for _, m := range c.Members {
		step.Check(m.Start())
	}
}

// AwaitService connects to every member, and returns once each has accepted a write.
func (c *Cluster) AwaitService() {
	for _, m := range c.Members {
		m.AwaitService(c.ClientConfig)
	}
}

// AwaitLeader returns the member that the first one takes for the leader. It must follow
// AwaitService.
func (c *Cluster) AwaitLeader() *Member {
	var index int
	step.Await("a leader", func(ctx context.Context) bool {
		id := c.Members[0].Status(ctx).Leader
		index = slices.IndexFunc(c.Members, func(m *Member) bool { return m.ID == id })
		return index >= 0
	})
	return c.Members[index]
}

// Others returns all members except the given one.
func (c *Cluster) Others(m *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(other *Member) bool { return other == m })
}

func (c *Cluster) Endpoints() (urls []string) {
	for _, m := range c.Members {
		urls = append(urls, m.ClientURL())
	}
	return urls
}

// Close kills the members and removes the directory. The closed clients stay in their fields,
// because the load of a failed round may still use them.
func (c *Cluster) Close() {
	for _, m := range c.Members {
		m.Kill()
		if m.Client != nil {
			m.Client.Close()
		}
	}
	step.Check(os.RemoveAll(c.Dir))
}

// InitialCluster returns the flag that makes the members one cluster.
func InitialCluster(members []*Member) string {
	var entries []string
	for _, m := range members {
		entries = append(entries, m.Entry())
	}
	return "--initial-cluster=" + strings.Join(entries, ",")
}
