// A host, whose supervisor restarts a member that exits, as systemd or a kubelet does.

package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	restartInterval = 2 * time.Second
	requestTimeout  = 3 * time.Second
	// patience limits the repetitions of a request that a runbook needs.
	patience = 2 * time.Minute
)

// A manifest has the flags that a runbook sets. All others keep their defaults.
type manifest struct {
	// The hosts of --initial-cluster.
	listed          string
	token           string
	joins, isForced bool
}

// A volume is what the operator knows about a data directory.
type volume struct {
	manifest
	// The founders and the token, from which etcd derives the cluster ID.
	origin manifest
	// Whether the directory was restored or copied as a cluster of one, and has not grown since.
	isSole bool
}

type host struct {
	volume
	// The copy that a rollback returns to.
	kept                volume
	keptChecksum        uint32
	hasWrittenSinceKeep bool
	// The files at `expect`, and the same with the contents that the operator has placed.
	atStart, given inventory
	// The size of the log and the number of exits at `expect`.
	logBefore   int
	exitsBefore int64
	// Only drills record a trace.
	trace trace
	// The address at which the member listens for peers.
	address netip.Addr
	// How clients connect and log in.
	access clientv3.Config
	// The number of times that the member has exited by itself.
	exits atomic.Int64
	// endSupervision is nil unless the member is meant to run.
	endSupervision func()

	// mutex guards the member's process and the flags.
	mutex  sync.Mutex
	member launcher.Member
	flags  commandLine
}

func (h *host) setFlags(flags commandLine) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.flags = flags
}

func (h *host) isSupervised() bool { return h.endSupervision != nil }

func (h *host) isRunning() bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.member.Running()
}

func (h *host) start(flags commandLine) {
	step.Require(!h.isSupervised(), "%s is already running", h.member.Name)
	h.setFlags(flags)
	step.Check(h.spawn())

	end := make(chan struct{})
	h.endSupervision = func() { end <- struct{}{} }
	go func() {
		for {
			select {
			case <-end:
				return
			case <-time.After(restartInterval):
				h.revive()
			}
		}
	}()
}

// spawn looks for data at every start, as the script in a container does.
func (h *host) spawn() error {
	if h.flags.exact != nil {
		return h.member.Spawn(slices.Concat(h.member.Program, h.flags.exact)...)
	}
	if h.hasData() {
		return h.member.StartBare(h.flags.later...)
	}
	return h.member.StartBare(h.flags.first...)
}

func (h *host) hasData() bool {
	return exists(h.file("wal")) || exists(h.member.Data+walSuffix)
}

func (h *host) revive() {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if !h.member.Running() {
		h.exits.Add(1)
		// A start that fails is counted and repeated like an exit.
		_ = h.spawn()
	}
}

func (h *host) halt(how func(*launcher.Process)) {
	if h.isSupervised() {
		h.endSupervision()
		h.endSupervision = nil
		how(&h.member.Process)
	}
}

func (h *host) erase() {
	step.Require(!h.isSupervised(), "%s is still running", h.member.Name)
	removeDir(h.member.Data)
}

// copyTo freezes a running member, so that the copy is like a snapshot of its volume.
func (h *host) copyTo(target string) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.member.Running() {
		h.member.Signal(syscall.SIGSTOP)
		defer h.member.Signal(syscall.SIGCONT)
		// Writes that have entered the kernel still complete.
		time.Sleep(300 * time.Millisecond)
	}

	removeDir(target)
	copyDir(h.member.Data, target)
}

// removeDir and copyDir take a data directory, and include its separate WAL directory.
func removeDir(dir string) {
	step.Check(os.RemoveAll(dir))
	step.Check(os.RemoveAll(dir + walSuffix))
}

func copyDir(source, target string) {
	copyFiles(source, target)
	if exists(source + walSuffix) {
		copyFiles(source+walSuffix, target+walSuffix)
	}
}

// copyFiles does not write the space that the WAL has preallocated.
func copyFiles(source, target string) { step.Run("cp", "-aT", "--sparse=always", source, target) }

type request func(context.Context, *clientv3.Client) error

// call uses a new connection, so that gRPC's pauses after a restart are not taken for the member's.
func (h *host) call(r request) error {
	endpoint := launcher.Member{Scheme: h.member.Scheme, ClientPort: h.member.ClientPort}
	if err := endpoint.Connect(h.access); err != nil {
		return err
	}
	defer endpoint.Disconnect()

	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return r(ctx, endpoint.Client)
}

// repeat returns the last error if the request has not succeeded within the limit.
func (h *host) repeat(limit time.Duration, r request) error {
	for deadline := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		err := h.call(r)
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: %w", h.member.Name, err)
		}
	}
}

func (h *host) insist(r request) { step.Check(h.repeat(patience, r)) }

// awaitService returns the member's ID after a linearizable read.
func (h *host) awaitService() (id uint64) {
	h.insist(func(ctx context.Context, c *clientv3.Client) error {
		response, err := c.Get(ctx, "ready")
		if err == nil {
			id = response.Header.MemberId
		}
		return err
	})
	return id
}

func put(key string) request {
	return func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Put(ctx, key, "")
		return err
	}
}
