// A member's command line, and how it starts and ends.

package launcher

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A Member listens on loopback.
type Member struct {
	Process
	// Program is the part of the command that precedes the flags.
	Program              []string
	Name, Data, Scheme   string
	ClientPort, PeerPort int
	// CustomPeerURL, if set, replaces the URL that Scheme and PeerPort make.
	CustomPeerURL string
	// Flags are added by every Start.
	Flags []string
	// ID is known after AwaitService.
	ID uint64
	// Client is nil until Connect succeeds, and after Disconnect.
	Client *clientv3.Client
}

func (m *Member) Address() string   { return fmt.Sprint("127.0.0.1:", m.ClientPort) }
func (m *Member) ClientURL() string { return m.Scheme + "://" + m.Address() }

func (m *Member) PeerURL() string {
	return cmp.Or(m.CustomPeerURL, fmt.Sprint(m.Scheme, "://127.0.0.1:", m.PeerPort))
}

// Entry returns the member's part of --initial-cluster.
func (m *Member) Entry() string { return m.Name + "=" + m.PeerURL() }

// Identity returns the flags that the server and a restore share. They describe a cluster of one member.
func (m *Member) Identity() []string {
	return []string{"--name=" + m.Name, "--data-dir=" + m.Data,
		"--initial-cluster=" + m.Entry(), "--initial-advertise-peer-urls=" + m.PeerURL()}
}

// Start does not wait until the member listens. The flags override those of Identity, and
// m.Flags override both.
func (m *Member) Start(flags ...string) error {
	return m.StartBare(slices.Concat(m.Identity(), []string{"--listen-peer-urls=" + m.PeerURL()}, flags, m.Flags)...)
}

// StartBare is like Start, but adds only the client URLs to the flags.
func (m *Member) StartBare(flags ...string) error {
	// A test's requests must never reach another server.
	listener, err := net.Listen("tcp", m.Address())
	if err != nil {
		return err
	}
	listener.Close()
	return m.Spawn(slices.Concat(m.Program,
		[]string{"--listen-client-urls=" + m.ClientURL(), "--advertise-client-urls=" + m.ClientURL()}, flags)...)
}

// Halt kills the member, and closes its client.
func (m *Member) Halt() {
	m.Kill()
	m.Disconnect()
}

// TLSFlags returns the flags for mutual TLS with clients and peers, given the paths of three PEM files.
func TLSFlags(ca, cert, key string) (flags []string) {
	for _, prefix := range []string{"--", "--peer-"} {
		flags = append(flags, prefix+"client-cert-auth", prefix+"trusted-ca-file="+ca,
			prefix+"cert-file="+cert, prefix+"key-file="+key)
	}
	return flags
}
