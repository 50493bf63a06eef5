// Cases that read many keys of one member.

package main

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"

	"oxetcd/tests/launcher/step"
)

var rangeGroup = group{name: "range", n: 4000, fill: twoVersions, cases: []testCase{
	reads("one key", constant, 300, getOne),
	reads("whole prefix", linear, 20, listAll),
	reads("stream", linear, 20, listAsStream),
	once("whole prefix with gzip", listWithGzip),
	reads("pages of 500", linear, 20, listInPages),
	reads("keys only", linear, 20, func(b *bed) { b.list(b.n, clientv3.WithKeysOnly()) }),
	reads("count only", linear, 50, func(b *bed) { expect("the count", b.count(b.Client, prefix), b.n) }),
	reads("last key", constant, 5, func(b *bed) {
		expect("the last key", string(b.list(1, clientv3.WithLastKey()...)[0].Key), key(b.n-1))
	}),
	reads("first created", linear, 20, func(b *bed) {
		expect("the revision", b.list(1, clientv3.WithFirstCreate()...)[0].CreateRevision, b.store.empty+1)
	}),
	reads("descending", linear, 20, sorted(clientv3.SortByKey, clientv3.SortDescend, 0)),
	reads("10 newest", linear, 20, sorted(clientv3.SortByModRevision, clientv3.SortDescend, 10)),
	reads("sorted by revision", linear, 20, sorted(clientv3.SortByModRevision, clientv3.SortAscend, 0)),
	reads("keys sorted by revision", linear, 20,
		sorted(clientv3.SortByModRevision, clientv3.SortAscend, 0, clientv3.WithKeysOnly())),
	reads("sorted by value", linear, 20, sorted(clientv3.SortByValue, clientv3.SortAscend, 0)),
	reads("10 by value", linear, 20, sorted(clientv3.SortByValue, clientv3.SortAscend, 10)),
	reads("min mod revision", linear, 20, func(b *bed) {
		b.list(min(2*batch, b.n), clientv3.WithMinModRev(b.store.latest-1))
	}),
	reads("max create revision", linear, 20, func(b *bed) { b.list(batch, clientv3.WithMaxCreateRev(b.store.empty+1)) }),
	reads("old revision", linear, 20, func(b *bed) {
		expect("the old value", string(b.list(b.n, clientv3.WithRev(b.store.old))[0].Value), b.store.oldValue)
	}),
	reads("old keys only", linear, 20, func(b *bed) {
		b.list(b.n, clientv3.WithRev(b.store.old), clientv3.WithKeysOnly())
	}),
	reads("old count", linear, 20, func(b *bed) {
		expect("the count", b.count(b.Client, prefix, clientv3.WithRev(b.store.old)), b.n)
	}),
	reads("watch catches up", linear, 5, catchUp(false)),
	reads("watch catches up with prev_kv", linear, 5, catchUp(true)),
	reads("status", constant, 200, func(b *bed) {
		status := step.Must(pb.NewMaintenanceClient(b.ActiveConnection()).Status(b.ctx, &pb.StatusRequest{}))
		expect("the leader", status.Leader, b.member.ID)
	}),
	reads("hashkv", linear, 10, func(b *bed) {
		expect("the revision", step.Must(b.HashKV(b.ctx, b.member.Address(), 0)).HashRevision, b.store.latest)
	}),
	reads("snapshot", linear, 5, downloadSnapshot),
	reads("defragment", linear, 3, func(b *bed) { step.Must(b.Defragment(b.ctx, b.member.Address())) }),
	writesOnce("delete with prev_kv", func(b *bed) {
		b.expectFirst(step.Must(b.Delete(b.ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV())).PrevKvs, b.n)
	}),
}}

var (
	prefixEnd   = clientv3.GetPrefixRangeEnd(prefix)
	wholePrefix = &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefixEnd)}
	anySize     = grpc.MaxCallRecvMsgSize(1<<31 - 1)
)

func listAsStream(b *bed) {
	stream := step.Must(pb.NewKVClient(b.ActiveConnection()).RangeStream(b.ctx, wholePrefix, anySize))
	var kvs []*mvccpb.KeyValue
	for response, err := stream.Recv(); err != io.EOF; response, err = stream.Recv() {
		step.Check(err)
		kvs = append(kvs, response.RangeResponse.Kvs...)
	}
	b.expectFirst(kvs, b.n)
}

func listWithGzip(b *bed) {
	client := pb.NewKVClient(b.ActiveConnection())
	b.expectFirst(step.Must(client.Range(b.ctx, wholePrefix, grpc.UseCompressor(gzip.Name), anySize)).Kvs, b.n)
}

func listInPages(b *bed) {
	const page = 500
	for first := 0; first < b.n; first += page {
		response := step.Must(b.Get(b.ctx, key(first), clientv3.WithRange(prefixEnd), clientv3.WithLimit(page)))
		expect("the length of a page", len(response.Kvs), min(page, b.n-first))
	}
}

// sorted returns a list in this order. A limit of 0 means all keys.
func sorted(target clientv3.SortTarget, order clientv3.SortOrder, limit int, options ...clientv3.OpOption) func(*bed) {
	options = append(options, clientv3.WithSort(target, order), clientv3.WithLimit(int64(limit)))
	compare := func(left, right *mvccpb.KeyValue) int {
		if order == clientv3.SortDescend {
			left, right = right, left
		}
		switch target {
		case clientv3.SortByKey:
			return bytes.Compare(left.Key, right.Key)
		case clientv3.SortByValue:
			return bytes.Compare(left.Value, right.Value)
		default:
			return cmp.Compare(left.ModRevision, right.ModRevision)
		}
	}
	return func(b *bed) {
		step.Require(slices.IsSortedFunc(b.list(cmp.Or(limit, b.n), options...), compare), "the keys are not sorted")
	}
}

func downloadSnapshot(b *bed) {
	snapshot := step.Must(b.SnapshotWithVersion(b.ctx)).Snapshot
	defer snapshot.Close()
	size := step.Must(io.Copy(io.Discard, snapshot))
	step.Require(size > int64(b.n*input.valueSize), "the snapshot has only %d bytes", size)
}
