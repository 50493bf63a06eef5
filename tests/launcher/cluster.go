// The members of a new cluster, for a program that has called Isolate.

package launcher

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

var portsUsed atomic.Int64

// NewPort returns a port below the ephemeral range that no recent cluster has used.
func NewPort() int { return 10000 + int(portsUsed.Add(1)%20000) }

// NewMembers creates the directory for the members' data. It does not start them.
func NewMembers(binary string, size int, scheme, dir, logPrefix string) (members []*Member) {
	// Under this name, oxetcd takes etcd's command line.
	program := filepath.Join(dir, "etcd")
	step.Check(os.Mkdir(dir, 0o700))
	step.Check(os.Symlink(step.Must(filepath.Abs(binary)), program))
	for n := range size {
		name := fmt.Sprint("m", n)
		m := &Member{Program: []string{program}, Name: name, Data: filepath.Join(dir, name),
			Scheme: scheme, ClientPort: NewPort(), PeerPort: NewPort()}
		m.Log = logPrefix + "-" + name + ".log"
		members = append(members, m)
	}
	return members
}

// InitialCluster returns the flag that makes the members one cluster.
func InitialCluster(members []*Member) string {
	var entries []string
	for _, m := range members {
		entries = append(entries, m.Entry())
	}
	return "--initial-cluster=" + strings.Join(entries, ",")
}

// AwaitConnection calls Connect until it succeeds, and panics if the member has exited.
func (m *Member) AwaitConnection(config clientv3.Config) {
	step.Await(m.Name+" to listen", func(context.Context) bool {
		if !m.Running() {
			panic(fmt.Sprintf("%s exited: %s", m.Name, step.Must(os.ReadFile(m.Log))))
		}
		return m.Connect(config) == nil
	})
}

// AwaitService connects to a member, and returns its ID once it has accepted a write.
func (m *Member) AwaitService(config clientv3.Config) (id uint64) {
	m.AwaitConnection(config)
	step.Await(m.Name+" to serve", func(ctx context.Context) bool {
		response, err := m.Client.Put(ctx, "ready", "")
		if err == nil {
			id = response.Header.MemberId
		}
		return err == nil
	})
	return id
}
