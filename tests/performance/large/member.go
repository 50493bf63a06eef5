// One member's process, client and data directory.

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

type member struct {
	server, data string
	number       int // 0, or 1 for a joining member.
	group        group
	client       *clientv3.Client // Nil until the member listens.
	process      *exec.Cmd
	exited       chan struct{}
}

func (m *member) address() string { return fmt.Sprint("127.0.0.1:", *port+2*m.number) }
func (m *member) peerURL() string { return fmt.Sprint("http://127.0.0.1:", *port+2*m.number+1) }
func (m *member) entry() string   { return fmt.Sprint("m", m.number, "=", m.peerURL()) }
func (m *member) log() string {
	return filepath.Join(*dir, m.server+"-"+filepath.Base(m.data)+".log")
}

// identity returns the flags that the server and a restore share.
func (m *member) identity() []string {
	return []string{fmt.Sprint("--name=m", m.number), "--data-dir=" + m.data,
		"--initial-cluster=" + m.entry(), "--initial-advertise-peer-urls=" + m.peerURL()}
}

func (m *member) start(flags ...string) {
	m.kill()
	check(must(net.Listen("tcp", m.address())).Close()) // The load must never reach another server.
	program := []string{*etcd}
	if m.server == "oxetcd" {
		program = []string{*oxetcd, "--auto-defrag-percent=0"}
	}
	c := m.group.command(context.Background(), slices.Concat(program, m.identity(), []string{
		"--listen-client-urls=http://" + m.address(), "--advertise-client-urls=http://" + m.address(),
		"--listen-peer-urls=" + m.peerURL(), fmt.Sprint("--quota-backend-bytes=", int64(*size*2e9+4e9)),
	}, flags)...)
	output := must(os.OpenFile(m.log(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644))
	defer output.Close()
	c.Stdout, c.Stderr = output, output
	check(c.Start())
	m.process, m.exited = c, make(chan struct{})
	go func() {
		c.Wait()
		close(m.exited)
	}()
}

func (m *member) running() bool {
	select {
	case <-m.exited:
		return false
	default:
		return m.process != nil
	}
}

// stop shuts the member down in order, if that takes less than a minute.
func (m *member) stop() {
	if m.running() {
		m.process.Process.Signal(syscall.SIGTERM)
		select {
		case <-m.exited:
		case <-time.After(time.Minute):
		}
	}
	m.kill()
}

func (m *member) kill() {
	if m.running() {
		m.process.Process.Kill()
		<-m.exited
	}
	if m.client != nil {
		m.client.Close()
		m.client = nil
	}
}

func (m *member) discard() {
	m.kill()
	remove(m.data)
}

func (m *member) await(ctx context.Context, done func() bool) {
	for !done() {
		if !m.running() {
			panic(fmt.Sprintf("the member exited (%v); see %s", m.process.ProcessState, filepath.Base(m.log())))
		}
		sleep(ctx, 50*time.Millisecond)
		check(context.Cause(ctx))
	}
}

// revision returns 0 unless the member serves a read.
func (m *member) revision(ctx context.Context, options ...clientv3.OpOption) int64 {
	if m.client == nil {
		// gRPC would pause for a second or more after a refusal.
		connection, err := net.Dial("tcp", m.address())
		if err != nil {
			return 0
		}
		connection.Close()
		m.client = must(clientv3.New(clientv3.Config{Endpoints: []string{m.address()}, Logger: zap.NewNop()}))
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	response, err := m.client.Get(ctx, key(0), options...)
	if err != nil {
		m.client.ActiveConnection().ResetConnectBackoff()
		return 0
	}
	return response.Header.Revision
}

// serve starts the member if necessary, and waits for a linearizable read.
func (m *member) serve(ctx context.Context) {
	if !m.running() {
		m.start()
	}
	m.await(ctx, func() bool { return m.revision(ctx) > 0 })
}

// metric returns 0 for a series that is absent.
func (m *member) metric(ctx context.Context, name string) float64 {
	response := must(http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "GET", "http://"+m.address()+"/metrics", nil))))
	defer response.Body.Close()
	for line := range strings.Lines(string(must(io.ReadAll(response.Body)))) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			return must(strconv.ParseFloat(strings.TrimSpace(value), 64))
		}
	}
	return 0
}

func (m *member) dbSize(ctx context.Context) float64 {
	return m.metric(ctx, "etcd_mvcc_db_total_size_in_use_in_bytes")
}

// inUse returns the bytes in use in the backend's file.
func (m *member) inUse(ctx context.Context) float64 {
	if m.server == "etcd" {
		return m.dbSize(ctx)
	}
	return m.metric(ctx, "oxetcd_store_file_in_use_bytes")
}

func (m *member) db() string { return m.data + "/member/snap/db" }

// adopt makes a data directory from a snapshot of the given member. Unlike a restore, it moves the file.
func (m *member) adopt(file string, origin *etcdserverpb.ResponseHeader) {
	check(os.MkdirAll(filepath.Dir(m.db()), 0o700))
	check(os.Rename(file, m.db()))
	check(os.Truncate(m.db(), int64(largest(m.db()))-32)) // A snapshot ends with its SHA-256.
	db := must(bbolt.Open(m.db(), 0, &bbolt.Options{ReadOnly: true}))
	defer db.Close()
	tx := must(db.Begin(false))
	defer tx.Rollback()
	meta := func(name string) *uint64 {
		return new(binary.BigEndian.Uint64(tx.Bucket([]byte("meta")).Get([]byte(name))))
	}
	index, term, voters := meta("consistent_index"), meta("term"), &raftpb.ConfState{Voters: []uint64{origin.MemberId}}
	check(snap.New(zap.NewNop(), filepath.Dir(m.db())).SaveSnap(
		&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: index, Term: term, ConfState: voters}}))
	ids := must(proto.Marshal(&etcdserverpb.Metadata{NodeID: &origin.MemberId, ClusterID: &origin.ClusterId}))
	w := must(wal.Create(zap.NewNop(), m.data+"/member/wal", ids))
	defer w.Close()
	check(w.SaveSnapshot(&walpb.Snapshot{Index: index, Term: term, ConfState: voters}))
	check(w.Save(&raftpb.HardState{Term: term, Commit: index}, nil))
}
