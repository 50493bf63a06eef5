// The verbs that handle a member's files directly, whether or not the member runs.

package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// walSuffix turns the name of a data directory into that of its separate WAL directory.
const walSuffix = "-wal"

// partPaths has the parts of a data directory that an action can name.
var partPaths = map[string]string{
	"db": "member/snap/db", "snap": "member/snap", "wal": "member/wal", "member": "member", "all": "",
}

func (d deployment) pathOf(part, dataDir string) string {
	if part == "wal" && d.hasWALDir {
		return dataDir + walSuffix
	}
	return filepath.Join(dataDir, partPaths[part])
}

// besides returns the data directory of a source: "restored", "kept" or "moved".
func (h *host) besides(source string) string { return h.member.Data + "." + source }

func (h *host) isReversible() bool { return exists(h.file("snap/oxetcd.reversible")) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// takeOver founds a cluster with etcd, and then starts the site's server on its files.
func (s *site) takeOver(a action) {
	hosts := s.all(a.hosts)
	use := func(program string) {
		for _, h := range hosts {
			h.member.Program = []string{program}
		}
	}

	use(s.product.predecessor)
	s.start(a)
	s.write(a)
	// A graceful stop of all members would wait for a transfer of the leadership.
	time.Sleep(time.Second)
	s.kill(a)
	use(s.path("etcd"))
	s.start(a)

	for _, h := range hosts {
		h.awaitService()
		if s.product.isOxetcd && !h.isReversible() {
			s.miss("%s is not reversible", h.member.Name)
		}
	}
}

// idle lets time pass. With `busy`, clients try to write a key that no ending counts.
func (s *site) idle(a action) {
	end := time.Now().Add(time.Duration(step.Must(strconv.Atoi(a.options["seconds"]))) * time.Second)
	hosts := s.all(a.hosts)
	step.Parallel(len(hosts), len(hosts), func(n int) {
		for ; time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if a.has("busy") {
				_ = hosts[n].call(put("busy"))
			}
		}
	})
}

// prepare restores the snapshot beside each host's data directory.
func (s *site) prepare(a action) {
	for _, h := range s.all(a.hosts) {
		aside := &launcher.Member{Name: h.member.Name, Data: h.besides("restored"), CustomPeerURL: h.member.PeerURL()}
		s.restoreInto(aside, manifest{listed: h.listed, token: a.options["token"]})
	}
}

// eachPart requires that a member runs if the sequence has left it running, unless its files were changed.
func (s *site) eachPart(a action, work func(h *host, part string)) {
	for _, h := range s.all(a.hosts) {
		if h.isSupervised() && !s.mayMembersExit && !h.isRunning() {
			s.miss("%s has exited before its files were changed", h.member.Name)
		}
		for part := range strings.SplitSeq(a.options["parts"], ",") {
			work(h, part)
		}
	}
}

// clear moves parts aside, deletes them or empties them.
func (s *site) clear(a action) {
	s.eachPart(a, func(h *host, part string) {
		path := s.pathOf(part, h.member.Data)
		if len(inventoryOf(path)) == 0 {
			s.miss("%s has no data to clear", path)
		}
		h.given = nil

		switch how := a.options["by"]; {
		case how == "mv":
			transfer(how, path, s.pathOf(part, h.besides("moved")))
		case how == "rm":
			remove(path)
		case part == "db":
			step.Check(os.Truncate(path, 0))
		default:
			for _, entry := range step.Must(filepath.Glob(path + "/*")) {
				// This is `rm -f snap/* wal/*`, which leaves directories, or else `rm -rf`.
				if part == "member" || part == "all" || !exists(entry+"/.") {
					remove(entry)
				}
			}
		}
	})
}

// remove tries again if a running member has created a file in the meantime, as an operator would.
func remove(path string) {
	step.Await("the removal of "+path, func(context.Context) bool { return os.RemoveAll(path) == nil })
}

// place moves or copies parts from a source. A copy overwrites existing files in place.
func (s *site) place(a action) {
	s.eachPart(a, func(h *host, part string) {
		source, target := s.pathOf(part, h.besides(a.options["from"])), s.pathOf(part, h.member.Data)
		files := inventoryOf(source)
		if len(files) == 0 {
			s.miss("%s has no data to place", source)
		}
		// A running member may still write to its own files.
		if a.options["from"] != "moved" {
			h.given = h.given.with(files.under(source, target))
		}
		transfer(a.options["by"], source, target)
	})
}

func transfer(program, source, target string) {
	step.Check(os.MkdirAll(filepath.Dir(target), 0o700))
	if program == "mv" {
		step.Check(os.Rename(source, target))
	} else {
		copyFiles(source, target)
	}
}

// expect states which writes the operator wants to be served. It precedes the last start.
// With `served`, no refusal is accepted where etcd serves them.
func (s *site) expect(a action) {
	state := a.options["state"]
	keys := map[string][]string{"latest": s.written, "saved": s.saved, "kept": s.kept, "empty": nil}[state]
	if state != "latest" && len(keys) == len(s.written) {
		s.miss("the %s state is also the latest", state)
	}
	s.intent = &intent{keys: slices.Sorted(slices.Values(keys)), mayLag: s.isSnapshotLagging, mustServe: a.has("served")}

	for _, h := range s.all(a.hosts) {
		h.atStart = h.inventory()
		h.given = h.atStart.with(h.given)
		h.logBefore, h.exitsBefore = len(h.log()), h.exits.Load()
	}
}
