// The proofs that the kills, rollbacks and delayed names of a sequence have struck.

package main

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

// After these verbs, a member may exit because it was removed, has met another history or has lost its files.
var verbsThatEndMembers = []string{"remove", "restore", "force", "copy", "rollback", "clear", "place"}

// miss records a fault that has not struck. A panic would count as a runbook that cannot be
// completed, which passes if it happens on both servers.
func (s *site) miss(format string, args ...any) {
	s.missed = append(s.missed, fmt.Sprintf("in action %d, %s", s.done+1, fmt.Sprintf(format, args...)))
}

var errNotStarted = errors.New("the member had not been started")

func (s *site) proveKill(h *host, failure error) {
	switch {
	case failure == nil:
	case errors.Is(failure, fault.ErrMissed) && !h.member.Running() && s.mayMembersExit:
		s.allowed = append(s.allowed, exitedBeforeKill)
	default:
		s.miss("%s was not killed: %v", h.member.Name, failure)
	}
}

// proveRollback requires that the host has the files from before a write that it has acknowledged.
func (s *site) proveRollback(h *host) {
	if !h.hasWrittenSinceKeep {
		s.miss("the rollback of %s has undone no write", h.member.Name)
	}
	if checksum(h.member.Data) != h.keptChecksum {
		s.miss("%s does not have the files that were kept", h.member.Name)
	}
}

// checksum covers the names and contents of all files in a directory.
func checksum(dir string) uint32 {
	sum := crc32.NewIEEE()
	step.Check(fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		_, err = fmt.Fprintln(sum, path, fileChecksum(filepath.Join(dir, path)))
		return err
	}))
	return sum.Sum32()
}

func fileChecksum(path string) uint32 {
	file := step.Must(os.Open(path))
	defer file.Close()

	sum := crc32.NewIEEE()
	step.Must(io.Copy(sum, file))
	return sum.Sum32()
}

// proveDelayedName waits until the name server has given a member an answer without the host's address.
func (s *site) proveDelayedName(h *host, limit time.Duration) {
	for deadline := time.Now().Add(limit); ; time.Sleep(10 * time.Millisecond) {
		switch answer, wasAsked := s.zone.answers.Load(s.peerHost(h)); {
		case wasAsked && answer != h.address:
			return
		case !wasAsked && s.runsAlone(h):
			s.allowed = append(s.allowed, nameWithoutPeers)
			return
		case time.Now().After(deadline):
			s.miss("the delayed name of %s has misled no member", h.member.Name)
			return
		}
	}
}

func (s *site) runsAlone(h *host) bool {
	for _, other := range s.hosts {
		if other != h && other.isSupervised() {
			return false
		}
	}
	return true
}
