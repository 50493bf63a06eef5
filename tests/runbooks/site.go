// One run of a sequence on one server.

package main

import (
	"context"
	"fmt"
	"log"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// A product is a server and its restore tool.
type product struct {
	etcd, etcdutl string
	// The etcd that founds a cluster which this server takes over.
	predecessor string
	isOxetcd    bool
}

// A site has the hosts of one run. No other site uses its ports.
type site struct {
	product   product
	zone      *zone
	dir, logs string
	hosts     map[string]*host
	journal   *log.Logger
	// The exits of each host before the latest `guard`.
	guarded map[string]int64
	// Whether one of verbsThatEndMembers has run.
	mayMembersExit bool
	// The keys of all writes so far, and those of them that preceded the latest `save` and `keep`.
	written, saved, kept []string
	// Whether the snapshot is a copy of `db`, and whether that of a reversible member.
	isSnapshotCopied, isSnapshotLagging bool
	deployment
	outcome
}

func newSite(p product, z *zone, work, logs string) *site {
	step.Check(os.RemoveAll(logs))
	step.Check(os.MkdirAll(logs, 0o755))
	journal := step.Must(os.Create(filepath.Join(logs, "operator.log")))

	s := &site{product: p, zone: z, dir: step.Must(os.MkdirTemp(work, "")), logs: logs, hosts: map[string]*host{},
		journal: log.New(journal, "", log.Lmicroseconds|log.LUTC)}
	// Under these names, oxetcd takes etcd's command lines.
	step.Check(os.Symlink(step.Must(filepath.Abs(p.etcd)), s.path("etcd")))
	step.Check(os.Symlink(step.Must(filepath.Abs(p.etcdutl)), s.path("etcdutl")))
	if p.isOxetcd {
		step.Check(os.Symlink("etcd", s.path("etcdctl")))
	}
	return s
}

func run(q sequence, p product, z *zone, work, logs string) outcome {
	s := newSite(p, z, work, logs)
	defer s.close()

	for _, a := range q.actions {
		s.journal.Print(a.text)
		if err := step.Try(func() { verbs[a.verb].do(s, a) }); err != nil {
			s.stuck = fmt.Sprintf("action %d, %q (%v)", s.done+1, a.text, err)
			break
		}
		s.done++
		s.mayMembersExit = s.mayMembersExit || slices.Contains(verbsThatEndMembers, a.verb)
	}

	s.recordEnding()
	if s.backupURL != "" && s.isSound() {
		s.restoration = s.restoreBackup(q.ambiguity())
	}
	s.journal.Print(s.outcome)
	return s.outcome
}

func (s *site) killAll() {
	for _, h := range s.hosts {
		h.halt((*launcher.Process).Kill)
	}
}

func (s *site) close() {
	s.killAll()
	s.journal.Writer().(*os.File).Close()
	step.Check(os.RemoveAll(s.dir))
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// host creates a host when it is first named.
func (s *site) host(name string) *host {
	if s.hosts[name] == nil {
		h := &host{member: launcher.Member{Program: []string{s.path("etcd")}, Name: name, Data: s.path(name),
			Scheme: "http", ClientPort: launcher.NewPort(), PeerPort: launcher.NewPort()}}
		h.member.Log = filepath.Join(s.logs, name+".log")
		h.member.CustomPeerURL = s.peerURL(h, s.peerHost(h))
		h.address = netip.MustParseAddr("127.0.0.1")
		if s.hasPods {
			s.zone.publish(s.peerHost(h), s.zone.newAddress(), 0)
		}
		h.listed = name
		s.hosts[name] = h
	}
	return s.hosts[name]
}

func (s *site) all(names string) (hosts []*host) {
	for _, name := range each(names) {
		hosts = append(hosts, s.host(name))
	}
	return hosts
}

// tool runs a command that must succeed, and returns its output.
func (s *site) tool(name string, arguments ...string) string {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	output, err := launcher.Command(ctx, append([]string{s.path(name)}, arguments...)...).CombinedOutput()
	step.Require(err == nil, "%v: %s", err, output)
	return string(output)
}
