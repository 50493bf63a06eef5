// The background work of the members, which is observed in the same way for both servers.

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

type cause string

const (
	rotation      cause = "rotation"
	raftSnapshot  cause = "Raft snapshot"
	purge         cause = "purge"
	compaction    cause = "compaction"
	cpuWait       cause = "wait for a CPU"
	backendCommit cause = "backend commit"
	other         cause = "other"
)

// causes has the rare and short events first, because they are the least likely to overlap by chance.
var causes = []cause{rotation, raftSnapshot, purge, compaction, cpuWait, backendCommit, other}

const (
	// margin extends each event, because a file changes before or after the syncs that belong to it.
	margin = 100 * time.Millisecond
	// A thread that waits for a CPU for a quarter of this interval counts as an event.
	cpuInterval = 200 * time.Millisecond
)

type event struct {
	cause    cause
	member   string
	from, to time.Time
}

type timeline []event

// explain returns the first of the causes that overlaps a request on any member.
func (t timeline) explain(from, to time.Time) cause {
	first := len(causes) - 1
	for _, e := range t {
		if e.from.Add(-margin).Before(to) && e.to.Add(margin).After(from) {
			first = min(first, slices.Index(causes, e.cause))
		}
	}
	return causes[first]
}

func (t timeline) since(start time.Time) timeline {
	return slices.DeleteFunc(t, func(e event) bool { return e.to.Before(start) })
}

// leastCount returns how often the event has happened on the member that had it least.
func (t timeline) leastCount(kind cause, members []*launcher.Member) int {
	least := len(t)
	for _, m := range members {
		isOther := func(e event) bool { return e.cause != kind || e.member != m.Name }
		least = min(least, len(slices.DeleteFunc(slices.Clone(t), isOther)))
	}
	return least
}

// recordEvents returns the events during the work, and all compactions so far.
func (tb *testbed) recordEvents(work func()) timeline {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var running sync.WaitGroup
	var waits timeline
	running.Go(func() { waits = watchCPU(ctx) })
	changes := make([]timeline, len(tb.Members))
	for n, m := range tb.Members {
		watcher := tb.watchFiles(m)
		running.Go(func() { changes[n] = watcher.read(ctx) })
	}

	work()
	stop()
	running.Wait()

	events := append(slices.Concat(changes...), waits...)
	for _, m := range tb.Members {
		events = append(events, loggedCompactions(m)...)
	}
	return events
}

type fileWatcher struct {
	member  string
	inotify *os.File
}

func (tb *testbed) watchFiles(m *launcher.Member) fileWatcher {
	fd := step.Must(unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC))
	step.Must(unix.InotifyAddWatch(fd, filepath.Join(m.Data, "member/wal"), unix.IN_MOVED_TO|unix.IN_DELETE))
	step.Must(unix.InotifyAddWatch(fd, filepath.Join(m.Data, "member/snap"), unix.IN_CREATE))
	step.Must(unix.InotifyAddWatch(fd, tb.backend(m), unix.IN_MODIFY))
	return fileWatcher{m.Name, os.NewFile(uintptr(fd), "inotify")}
}

func (w fileWatcher) read(ctx context.Context) (events timeline) {
	context.AfterFunc(ctx, func() { w.inotify.Close() })
	buffer := make([]byte, 64<<10)
	// During the pause, the kernel merges the writes of a commit.
	for step.Sleep(ctx, 20*time.Millisecond) {
		size, _ := w.inotify.Read(buffer)
		now := time.Now()
		for rest := buffer[:size]; len(rest) > 0; {
			mask, end := binary.NativeEndian.Uint32(rest[4:]), unix.SizeofInotifyEvent+binary.NativeEndian.Uint32(rest[12:])
			name := strings.TrimRight(string(rest[unix.SizeofInotifyEvent:end]), "\x00")
			if kind := classify(mask, name); kind != other {
				events = append(events, event{kind, w.member, now, now})
			}
			rest = rest[end:]
		}
	}
	return events
}

func classify(mask uint32, name string) cause {
	switch {
	case mask == unix.IN_MODIFY:
		return backendCommit
	case mask == unix.IN_CREATE && strings.HasSuffix(name, ".snap"):
		return raftSnapshot
	case mask == unix.IN_MOVED_TO && strings.HasSuffix(name, ".wal"):
		return rotation
	case mask == unix.IN_DELETE && strings.HasSuffix(name, ".wal"):
		return purge
	}
	return other
}

// watchCPU covers the members, the volumes and the generator, but not the threads that have lowered
// their own priority.
func watchCPU(ctx context.Context) (events timeline) {
	// The system call returns a higher number for a higher priority.
	own := step.Must(unix.Getpriority(unix.PRIO_PROCESS, 0))
	waited := map[string]time.Duration{}
	for last := time.Now(); step.Sleep(ctx, cpuInterval); {
		now := time.Now()
		files, _ := filepath.Glob("/proc/[0-9]*/task/*/schedstat")
		for _, file := range files {
			var running, waiting time.Duration
			content, _ := os.ReadFile(file)
			fmt.Sscan(string(content), &running, &waiting)
			if before, isKnown := waited[file]; isKnown && waiting-before > cpuInterval/4 {
				thread, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
				if priority, _ := unix.Getpriority(unix.PRIO_PROCESS, thread); priority >= own {
					events = append(events, event{cpuWait, "machine", last, now})
				}
			}
			waited[file] = waiting
		}
		last = now
	}
	return events
}

func loggedCompactions(m *launcher.Member) (events timeline) {
	for line := range bytes.Lines(step.Must(os.ReadFile(m.Log))) {
		if bytes.Contains(line, []byte("finished scheduled compaction")) {
			var logged struct{ TS, Took string }
			step.Check(json.Unmarshal(line, &logged))
			ended := step.Must(time.Parse("2006-01-02T15:04:05.999999Z0700", logged.TS))
			events = append(events, event{compaction, m.Name, ended.Add(-step.Must(time.ParseDuration(logged.Took))), ended})
		}
	}
	return events
}
