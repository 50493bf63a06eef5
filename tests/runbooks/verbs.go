// What the operator can do. A verb panics if the runbook cannot continue.

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

// pause is long enough for an election, a restart, and for members to notice each other.
const pause = 6 * time.Second

var verbs = map[string]struct {
	usage string
	do    func(*site, action)
}{
	"deploy":   {"(machines|pods) [initial=(dropped|ip)] [tls] [backup] [wal-dir] [snapshots]", (*site).deploy},
	"found":    {"HOSTS [by=etcd]", (*site).found},
	"start":    {"HOSTS [listed=HOSTS] [resolves=(late|ready)]", (*site).start},
	"force":    {"HOST", (*site).force},
	"stop":     {"HOSTS", (*site).stop},
	"kill":     {"HOSTS", (*site).kill},
	"wait":     {"", func(*site, action) { time.Sleep(pause) }},
	"write":    {"HOSTS [keys=COUNT]", (*site).write},
	"save":     {"HOST [file]", (*site).save},
	"restore":  {"HOSTS [listed=HOSTS] [token=WORD] [bump]", (*site).restore},
	"copy":     {"HOSTS to=HOSTS", (*site).copy},
	"keep":     {"HOSTS", (*site).keep},
	"rollback": {"HOSTS", (*site).rollback},
	"lead":     {"HOST", (*site).lead},
	"join":     {"HOST via=HOST [learner]", (*site).join},
	"remove":   {"HOST via=HOST", (*site).remove},
	"update":   {"HOST to=HOST via=HOST", (*site).update},
	"guard":    {"HOSTS", (*site).guard},
	"check":    {"HOSTS", (*site).check},
	"prepare":  {"HOSTS [token=WORD]", (*site).prepare},
	"clear":    {"HOSTS parts=PARTS by=(mv|rm|emptying)", (*site).clear},
	"place":    {"HOSTS parts=PARTS from=(restored|kept|moved) by=(mv|cp)", (*site).place},
	"idle":     {"HOSTS seconds=COUNT [busy]", (*site).idle},
	"expect":   {"HOSTS state=(latest|saved|kept|empty) [served]", (*site).expect},
}

func (s *site) found(a action) {
	for _, h := range s.all(a.hosts) {
		h.listed = a.hosts
		h.origin = h.manifest
	}
	if a.has("by") {
		s.takeOver(a)
	} else {
		s.start(a)
	}
}

// start waits for a member only if its name does. `listed` replaces the --initial-cluster.
func (s *site) start(a action) {
	for _, h := range s.all(a.hosts) {
		h.listed = cmp.Or(a.options["listed"], h.listed)
		s.launch(h, h.manifest, a.options["resolves"])
	}
}

// force starts a member with --force-new-cluster, and removes that flag from the manifest once it serves.
func (s *site) force(a action) {
	h := s.host(a.hosts)
	m := h.manifest
	m.isForced = true
	s.launch(h, m, "")

	h.awaitService()
	h.setFlags(s.commandLine(h, h.manifest))
}

func haltTogether(hosts []*host, how func(*launcher.Process)) {
	step.Parallel(len(hosts), len(hosts), func(n int) { hosts[n].halt(how) })
}

func (s *site) stop(a action) { haltTogether(s.all(a.hosts), (*launcher.Process).Stop) }

func (s *site) kill(a action) {
	hosts := s.all(a.hosts)
	failures := slices.Repeat([]error{errNotStarted}, len(hosts))
	step.Parallel(len(hosts), len(hosts), func(n int) {
		hosts[n].halt(func(p *launcher.Process) { failures[n] = step.Try(func() { fault.Kill(p) }) })
	})

	for n, h := range hosts {
		s.proveKill(h, failures[n])
	}
}

// write puts new keys through each host, and waits until all of these hosts have applied them.
// The keys are the same in every run of the sequence.
func (s *site) write(a action) {
	keys := step.Must(strconv.Atoi(cmp.Or(a.options["keys"], "1")))
	for _, name := range each(a.hosts) {
		written := 0
		s.host(name).insist(func(ctx context.Context, c *clientv3.Client) error {
			for ; written < keys; written++ {
				key := fmt.Sprintf("%s%d/%s%d", writePrefix, s.done+1, name, written)
				if _, err := c.Put(ctx, key, ""); err != nil {
					return err
				}
				s.written = append(s.written, key)
			}
			return nil
		})
	}

	for _, h := range s.all(a.hosts) {
		h.awaitService()
		h.hasWrittenSinceKeep = true
	}
}

// save downloads the snapshot that later restores use. With `file`, it copies `db` instead.
func (s *site) save(a action) {
	h := s.host(a.hosts)
	s.saved = s.written
	s.isSnapshotCopied = a.has("file")
	s.isSnapshotLagging = s.isSnapshotCopied && h.isReversible()
	if s.isSnapshotCopied {
		copyFiles(h.file("snap/db"), s.path("snapshot.db"))
		return
	}

	h.insist(func(ctx context.Context, c *clientv3.Client) error {
		response, err := c.SnapshotWithVersion(ctx)
		if err != nil {
			return err
		}
		defer response.Snapshot.Close()

		bytes, err := io.ReadAll(response.Snapshot)
		if err != nil {
			return err
		}
		return os.WriteFile(s.path("snapshot.db"), bytes, 0o600)
	})
}

// restore replaces the data of stopped hosts. They are the whole new cluster, unless `listed` names it.
func (s *site) restore(a action) {
	for _, h := range s.all(a.hosts) {
		h.erase()
		h.manifest = manifest{listed: cmp.Or(a.options["listed"], a.hosts), token: a.options["token"]}
		h.origin = h.manifest
		h.isSole = len(h.listed) == 1
		if !h.isSole {
			s.undone = append(s.undone, s.written[len(s.saved):]...)
		}

		var bump []string
		if a.has("bump") {
			bump = []string{"--bump-revision=1000000", "--mark-compacted"}
		}
		s.restoreInto(&h.member, h.manifest, bump...)
	}
}

func (s *site) restoreInto(member *launcher.Member, m manifest, flags ...string) {
	command := slices.Concat([]string{"snapshot", "restore", s.path("snapshot.db")}, s.sharedFlags(member, m), flags)
	if s.isSnapshotCopied {
		command = append(command, "--skip-hash-check")
	}
	s.tool("etcdutl", command...)
}

// copy clones each host's volume for the target in the same position. The targets list only each other.
func (s *site) copy(a action) {
	targets := s.all(a.options["to"])
	step.Require(len(targets) == len(a.hosts), "expected as many targets as hosts")
	for n, h := range s.all(a.hosts) {
		targets[n].erase()
		targets[n].volume = volume{manifest: manifest{listed: a.options["to"]}, origin: h.origin}
		h.copyTo(targets[n].member.Data)
	}
}

// keep takes the copies of running members that a later rollback returns to.
func (s *site) keep(a action) {
	s.kept = s.written
	for _, h := range s.all(a.hosts) {
		h.kept = volume{manifest: h.manifest, origin: h.origin, isSole: len(h.members()) == 1}
		h.copyTo(h.besides("kept"))
		h.keptChecksum = checksum(h.besides("kept"))
		h.hasWrittenSinceKeep = false
	}
}

func (s *site) rollback(a action) {
	for _, h := range s.all(a.hosts) {
		h.erase()
		h.volume = h.kept
		copyDir(h.besides("kept"), h.member.Data)
		s.proveRollback(h)
	}
}
