// How a deployer starts members: their addresses, their names and their command lines.

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// nameLag is how long a name that resolves late still leads to the previous pod, once it has misled a member.
const nameLag = 15 * time.Second

// What becomes of the --initial-* flags once a member has data. By default, they stay.
const (
	// All are omitted, as by Talos and by the scripts of many StatefulSets.
	initialDropped = "dropped"
	// The advertised URL has the pod's IP address instead of its name, as in Karmada.
	initialIP = "ip"
)

// A deployment applies to all hosts of a site, including those of staging.
type deployment struct {
	// Whether peer URLs have names, behind which members get a new IP address at every start.
	hasPods   bool
	initial   string
	tlsFlags  []string
	backupURL string
	hasWALDir bool
	// Whether members take a Raft snapshot after a few entries, as those with a long history have done.
	hasSnapshots bool
}

func (s *site) deploy(a action) {
	step.Require(len(s.hosts) == 0, "expected deploy to be the first action")
	s.hasPods = a.hosts == "pods"
	s.initial = a.options["initial"]
	s.hasWALDir = a.has("wal-dir")
	s.hasSnapshots = a.has("snapshots")

	if a.has("tls") {
		flags, _ := launcher.Certify(s.dir, "peer", "*"+domain)
		s.tlsFlags = slices.DeleteFunc(flags, func(flag string) bool { return !strings.HasPrefix(flag, "--peer-") })
	}
	if a.has("backup") && s.product.isOxetcd {
		// It is kept with the logs, which alone would not explain a wrong restore.
		dir := step.Must(filepath.Abs(filepath.Join(s.logs, "backup")))
		step.Check(os.Mkdir(dir, 0o700))
		s.backupURL = "file://" + dir
	}
}

// peerHost returns the host in the peer URL that the cluster stores.
func (d deployment) peerHost(h *host) string {
	if d.hasPods {
		return fmt.Sprint(h.member.Name, "-", h.member.PeerPort, domain)
	}
	return "127.0.0.1"
}

func (d deployment) peerURL(h *host, address string) string {
	scheme := "http"
	if d.tlsFlags != nil {
		scheme = "https"
	}
	return fmt.Sprint(scheme, "://", address, ":", h.member.PeerPort)
}

// launch starts a member. The name of a pod resolves at once, "late", or when it is "ready".
func (s *site) launch(h *host, m manifest, resolves string) {
	if !s.hasPods {
		step.Require(resolves == "", "only pods have names")
		h.start(s.commandLine(h, m))
		return
	}

	name := s.peerHost(h)
	h.address = s.zone.newAddress()
	switch resolves {
	case "ready":
		s.zone.withdraw(name)
		s.zone.answers.Delete(name)
		h.start(s.commandLine(h, m))
		h.awaitService()
		s.proveDelayedName(h, patience)
		s.zone.publish(name, h.address, 0)
	case "late":
		s.zone.answers.Delete(name)
		h.start(s.commandLine(h, m))
		s.proveDelayedName(h, patience)
		s.zone.publish(name, h.address, nameLag)
	default:
		s.zone.publish(name, h.address, 0)
		h.start(s.commandLine(h, m))
	}
}

// A commandLine has the flags for a member without data, and those for one with data.
type commandLine struct {
	first, later []string
	// exact, if set, replaces both, and is not completed with the client URLs.
	exact []string
}

func (s *site) commandLine(h *host, m manifest) commandLine {
	ownURL := s.peerURL(h, h.address.String())
	always := append([]string{"--listen-peer-urls=" + ownURL}, s.tlsFlags...)
	if s.backupURL != "" {
		always = append(always, "--backup-url="+s.backupURL)
	}
	if s.hasSnapshots {
		always = append(always, "--snapshot-count=10")
	}
	if m.isForced {
		always = append(always, "--force-new-cluster")
	}

	first := slices.Concat(s.sharedFlags(&h.member, m), always)
	later := slices.Clone(first)
	switch s.initial {
	case initialDropped:
		later = slices.DeleteFunc(later, func(flag string) bool { return strings.HasPrefix(flag, "--initial-") })
	case initialIP:
		later = append(later, "--initial-advertise-peer-urls="+ownURL)
	}
	return commandLine{first: first, later: later}
}

// sharedFlags returns the flags that the server and a restore share.
func (s *site) sharedFlags(member *launcher.Member, m manifest) []string {
	var members []*launcher.Member
	for _, h := range s.all(m.listed) {
		members = append(members, &h.member)
	}

	flags := append(member.Identity(), launcher.InitialCluster(members))
	if s.hasWALDir {
		flags = append(flags, "--wal-dir="+member.Data+walSuffix)
	}
	if m.token != "" {
		flags = append(flags, "--initial-cluster-token="+m.token)
	}
	if m.joins {
		flags = append(flags, "--initial-cluster-state=existing")
	}
	return flags
}
