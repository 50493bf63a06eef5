// A member that holds the store: its readiness, its sizes and its data directory.

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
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

	"oxetcd/tests/launcher"
)

// Each member has two ports, in the program's own network.
const firstPort = 24100

type member struct {
	launcher.Member
	server string
}

// newMember takes the number 0, or 1 for a joining member.
func newMember(server, data string, number int, g launcher.Group) *member {
	program := g.Enter(*etcd)
	if server == "oxetcd" {
		program = g.Enter(*oxetcd, "--auto-defrag-percent=0")
	}
	m := &member{launcher.Member{Program: program, Name: fmt.Sprint("m", number), Data: data,
		Scheme: "http", ClientPort: firstPort + 2*number, PeerPort: firstPort + 2*number + 1}, server}
	m.Log = filepath.Join(*dir, server+"-"+filepath.Base(data)+".log")
	return m
}

func (m *member) start(flags ...string) {
	m.Halt()
	check(m.Start(append(flags, fmt.Sprint("--quota-backend-bytes=", int64(*size*2e9+4e9)))...))
}

func (m *member) stop() {
	m.Stop()
	m.Disconnect()
}

func (m *member) discard() {
	m.Halt()
	remove(m.Data)
}

func (m *member) await(ctx context.Context, done func() bool) {
	for !done() {
		if !m.Running() {
			panic(fmt.Sprintf("the member exited (%v); see %s", m.ExitState(), filepath.Base(m.Log)))
		}
		sleep(ctx, 50*time.Millisecond)
		check(context.Cause(ctx))
	}
}

// revision returns 0 unless the member serves a read.
func (m *member) revision(ctx context.Context, options ...clientv3.OpOption) int64 {
	if m.Client == nil && m.Connect(clientv3.Config{}) != nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	response, err := m.Client.Get(ctx, key(0), options...)
	if err != nil {
		m.Client.ActiveConnection().ResetConnectBackoff()
		return 0
	}
	return response.Header.Revision
}

// serve starts the member if necessary, and waits for a linearizable read.
func (m *member) serve(ctx context.Context) {
	if !m.Running() {
		m.start()
	}
	m.await(ctx, func() bool { return m.revision(ctx) > 0 })
}

// metric returns 0 for a series that is absent.
func (m *member) metric(ctx context.Context, name string) float64 {
	value, _ := m.Metric(ctx, name)
	return value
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

func (m *member) db() string { return m.Data + "/member/snap/db" }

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
	w := must(wal.Create(zap.NewNop(), m.Data+"/member/wal", ids))
	defer w.Close()
	check(w.SaveSnapshot(&walpb.Snapshot{Index: index, Term: term, ConfState: voters}))
	check(w.Save(&raftpb.HardState{Term: term, Commit: index}, nil))
}
