// One run of a sequence on one server.

package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// A product is a server and its restore tool.
type product struct{ etcd, etcdutl string }

// A site has the hosts of one run. No other site uses its ports.
type site struct {
	dir, logs string
	hosts     map[string]*host
	journal   *log.Logger
	// The exits of each host before the latest `guard`.
	guarded map[string]int64
	outcome
}

func run(q sequence, p product, work, logs string) outcome {
	step.Check(os.RemoveAll(logs))
	step.Check(os.MkdirAll(logs, 0o755))
	journal := step.Must(os.Create(filepath.Join(logs, "operator.log")))
	defer journal.Close()

	s := &site{dir: step.Must(os.MkdirTemp(work, "")), logs: logs, hosts: map[string]*host{},
		journal: log.New(journal, "", log.Lmicroseconds|log.LUTC)}
	defer s.close()
	// Under these names, oxetcd takes etcd's command lines.
	step.Check(os.Symlink(step.Must(filepath.Abs(p.etcd)), s.path("etcd")))
	step.Check(os.Symlink(step.Must(filepath.Abs(p.etcdutl)), s.path("etcdutl")))

	for _, a := range q.actions {
		s.journal.Print(a.text)
		if err := step.Try(func() { verbs[a.verb].do(s, a) }); err != nil {
			s.stuck = fmt.Sprintf("action %d, %q (%v)", s.done+1, a.text, err)
			break
		}
		s.done++
	}

	s.recordEnding()
	s.journal.Print(s.outcome)
	return s.outcome
}

func (s *site) close() {
	for _, h := range s.hosts {
		h.halt((*launcher.Process).Kill)
	}
	step.Check(os.RemoveAll(s.dir))
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// host creates a host when it is first named.
func (s *site) host(name string) *host {
	if s.hosts[name] == nil {
		h := &host{member: launcher.Member{Program: []string{s.path("etcd")}, Name: name, Data: s.path(name),
			Scheme: "http", ClientPort: launcher.NewPort(), PeerPort: launcher.NewPort()}}
		h.member.Log = filepath.Join(s.logs, name+".log")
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

func (s *site) flags(m manifest) []string {
	var members []*launcher.Member
	for _, h := range s.all(m.listed) {
		members = append(members, &h.member)
	}

	flags := []string{launcher.InitialCluster(members)}
	if m.token != "" {
		flags = append(flags, "--initial-cluster-token="+m.token)
	}
	if m.joins {
		flags = append(flags, "--initial-cluster-state=existing")
	}
	if m.isForced {
		flags = append(flags, "--force-new-cluster")
	}
	return flags
}
