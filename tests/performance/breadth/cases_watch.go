// Cases with watchers.

package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"oxetcd/tests/launcher/step"
)

var watchGroup = group{name: "watch", n: 200, cases: []testCase{
	writes("one key, one stream", linear, 100, notifyAll).after(watchers(oneStream, firstKey)),
	writes("one key, N streams", linear, 100, notifyAll).after(watchers(ownStream, firstKey)),
	writes("one key, N streams, prev_kv", linear, 100, notifyAll).
		after(watchers(ownStream, firstKey, clientv3.WithPrevKV())),
	writes("one key, N connections", linear, 50, notifyAll).after(watchers(ownConnection, firstKey)),
	writes("one prefix, N streams", linear, 100, notifyAll).
		after(watchers(ownStream, func(int) string { return prefix }, clientv3.WithPrefix())),
	writes("N filter the put out", constant, 300, putUnseen).after(watchers(ownStream, firstKey, clientv3.WithFilterPut())),
	writes("N keys, put to one", constant, 500, notifyOne).after(watchers(ownStream, key)),
	writes("N prefixes, put to one", constant, 500, notifyOne).after(watchers(ownStream, key, clientv3.WithPrefix())),
	writes("N keys, put to all", linear, 20, func(b *bed) {
		oneVersion(b)
		b.awaitEvents(b.n)
	}).after(watchers(oneStream, key)),
	reads("progress request beside N", constant, 200, func(b *bed) {
		step.Check(b.watching.RequestProgress(b.ctx))
		getOne(b)
	}).after(watchers(oneStream, key)),
	reads("create and cancel N", linear, 10, createAndCancel(key)).after(dropWatchers),
	reads("create and cancel N on one key", linear, 10, createAndCancel(firstKey)).after(dropWatchers),
}}

func firstKey(int) string { return key(0) }

// sharing says what a watcher has for itself.
type sharing int

const (
	oneStream sharing = iota
	ownStream
	ownConnection
)

// watchers replaces those of the previous case with N new ones.
func watchers(shared sharing, keyOf func(int) string, options ...clientv3.OpOption) func(*bed) {
	return func(b *bed) {
		dropWatchers(b)
		putOne(b)
		b.watching = b.connect(clientv3.Config{})

		step.Parallel(16, b.n, func(number int) {
			client := b.watching
			ctx := client.Ctx()
			switch shared {
			case ownStream:
				// A client has a stream for each set of metadata.
				ctx = metadata.AppendToOutgoingContext(ctx, "stream", fmt.Sprint(number))
			case ownConnection:
				client = b.connect(clientv3.Config{})
				context.AfterFunc(ctx, func() { client.Close() })
			}
			b.countEvents(ctx, client, keyOf(number), options...)
		})
		b.dueEvents = b.events.Load()
	}
}

func dropWatchers(b *bed) {
	if b.watching != nil {
		b.watching.Close()
	}
}

// countEvents creates a watcher, whose events are added to b.events.
func (b *bed) countEvents(ctx context.Context, client *clientv3.Client, key string, options ...clientv3.OpOption) {
	responses := client.Watch(ctx, key, append([]clientv3.OpOption{clientv3.WithCreatedNotify()}, options...)...)
	step.Require((<-responses).Created, "a watcher was not created")
	go func() {
		for response := range responses {
			b.events.Add(int64(len(response.Events)))
		}
	}()
}

// awaitEvents waits for exactly so many further events.
func (b *bed) awaitEvents(count int) {
	b.dueEvents += int64(count)
	b.await("events", 2*time.Millisecond, func() bool { return b.events.Load() >= b.dueEvents })
	expect("the number of events", b.events.Load(), b.dueEvents)
}

func notifyAll(b *bed) {
	putOne(b)
	b.awaitEvents(b.n)
}

// notifyOne lets the next put follow at once, so it waits only for the event of an earlier one.
func notifyOne(b *bed) {
	const lag = 100
	putOne(b)
	b.dueEvents++
	b.await("events", 2*time.Millisecond, func() bool { return b.events.Load() >= b.dueEvents-lag })
}

func putUnseen(b *bed) {
	putOne(b)
	b.awaitEvents(0)
}

// catchUp watches the second fill of twoVersions.
func catchUp(withPrevious bool) func(*bed) {
	return func(b *bed) {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(b.store.old + 1)}
		if withPrevious {
			options = append(options, clientv3.WithPrevKV())
		}
		ctx, cancel := context.WithCancel(b.ctx)
		defer cancel()

		responses := b.Watch(ctx, prefix, options...)
		seen := 0
		for seen < b.n {
			response := <-responses
			step.Require(len(response.Events) > 0, "the watch ended after %d events: %v", seen, response.Err())
			expect("the presence of prev_kv", response.Events[0].PrevKv != nil, withPrevious)
			seen += len(response.Events)
		}
		expect("the number of events", seen, b.n)
	}
}

func createAndCancel(keyOf func(int) string) func(*bed) {
	return func(b *bed) {
		ctx, cancel := context.WithCancel(b.ctx)
		defer cancel()
		stream := step.Must(pb.NewWatchClient(b.ActiveConnection()).Watch(ctx))

		ids := times(b.n, func(number int) int64 {
			request := &pb.WatchCreateRequest{Key: []byte(keyOf(number))}
			step.Check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
			return step.Must(stream.Recv()).WatchId
		})
		for _, id := range ids {
			request := &pb.WatchCancelRequest{WatchId: id}
			step.Check(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: request}}))
			step.Require(step.Must(stream.Recv()).Canceled, "a watcher was not cancelled")
		}
	}
}
