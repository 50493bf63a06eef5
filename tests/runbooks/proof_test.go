// Tests that a sequence fails unless its kills, rollbacks and delayed names have struck.

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"oxetcd/tests/launcher/step"
)

// expectProof checks and clears what the site has recorded. `missed` is empty if all has struck.
func expectProof(t *testing.T, s *site, missed string, allowed ...allowance) {
	t.Helper()
	if (s.missed == nil) != (missed == "") || !strings.Contains(fmt.Sprint(s.missed), missed) || !slices.Equal(s.allowed, allowed) {
		t.Errorf("got %q under %v, expected %q under %v", s.missed, s.allowed, missed, allowed)
	}
	s.outcome = outcome{}
}

func TestAKillMustEndARunningMember(t *testing.T) {
	s := newSite(product{}, nil, t.TempDir(), t.TempDir())
	h := s.host("a")
	kill := func() {
		h.endSupervision = func() {}
		s.kill(action{hosts: "a"})
	}

	step.Check(h.member.Spawn("sleep", "infinity"))
	kill()
	expectProof(t, s, "")

	step.Check(h.member.Spawn("false"))
	step.Await("the exit", func(context.Context) bool { return !h.member.Running() })
	kill()
	expectProof(t, s, "a was not killed")

	s.mayMembersExit = true
	kill()
	expectProof(t, s, "", exitedBeforeKill)
	s.kill(action{hosts: "a"})
	expectProof(t, s, "had not been started")
}

func TestARollbackMustUndoAWrite(t *testing.T) {
	s := newSite(product{}, nil, t.TempDir(), t.TempDir())
	h := s.host("a")
	file := filepath.Join(h.member.Data, "wal")
	step.Check(os.Mkdir(h.member.Data, 0o700))
	step.Check(os.WriteFile(file, []byte("old"), 0o600))
	h.copyTo(h.member.Data + ".kept")
	h.keptChecksum = checksum(h.member.Data)

	s.rollback(action{hosts: "a"})
	expectProof(t, s, "has undone no write")

	step.Check(os.WriteFile(file, []byte("new"), 0o600))
	h.hasWrittenSinceKeep = true
	s.proveRollback(h)
	expectProof(t, s, "does not have the files")
	s.rollback(action{hosts: "a"})
	expectProof(t, s, "")
}

func TestADelayedNameMustMisleadAMember(t *testing.T) {
	s := newSite(product{}, &zone{}, t.TempDir(), t.TempDir())
	s.hasPods = true
	h := s.host("a")
	h.address = s.zone.newAddress()
	question := dnsmessage.Question{Name: dnsmessage.MustNewName(s.peerHost(h) + "."), Type: dnsmessage.TypeA}
	query := dnsmessage.Message{Questions: []dnsmessage.Question{question}}

	s.proveDelayedName(h, 0)
	expectProof(t, s, "", nameWithoutPeers)
	s.host("b").endSupervision = func() {}
	s.proveDelayedName(h, 0)
	expectProof(t, s, "has misled no member")

	s.zone.respond(query)
	s.proveDelayedName(h, 0)
	expectProof(t, s, "")

	s.zone.publish(s.peerHost(h), h.address, 0)
	s.zone.respond(query)
	s.proveDelayedName(h, 0)
	expectProof(t, s, "has misled no member")
}

func TestAMissOnEitherServerFailsTheRun(t *testing.T) {
	good := ending("abc:1")
	missed := good
	missed.missed = []string{"a miss"}
	for expected, p := range map[string]pair{": on oxetcd, a miss": {missed, good}, ": on etcd, a miss": {good, missed}} {
		if problems := judge([]result{{pair: p}}); !slices.Equal(problems, []string{expected}) {
			t.Errorf("got %q, expected %q", problems, expected)
		}
	}
}

func TestEveryDrawnKillAndRollbackCanStrike(t *testing.T) {
	for _, q := range slices.Concat(fixed(), fixedFiles(), drawMany(draw, 0, 1000), drawMany(drawFiles, 0, 1000)) {
		var started, written string
		for _, a := range q.actions {
			if a.verb == "kill" && without(a.hosts, started) != "" || a.verb == "rollback" && without(a.hosts, written) != "" {
				t.Fatalf("%q cannot strike in %s", a.text, q)
			}

			switch a.verb {
			case "found", "start", "force", "join":
				started += a.hosts
			case "stop", "kill":
				started = without(started, a.hosts)
			case "write":
				written += a.hosts
			case "keep":
				written = without(written, a.hosts)
			}
		}
	}
}
