// The pods, and the requests that write and verify them.

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefix         = "/registry/pods/"
	minPod, maxPod = 10_000, 20_000
	meanPod        = (minPod + maxPod) / 2
)

// Pods are cut from this text, which is far longer than the window of a backup's compression.
var corpus = sync.OnceValue(func() string {
	parts := []string{
		`{"name":"SERVICE_%X","valueFrom":{"secretKeyRef":{"name":"credentials-%x","key":"token"}}},`,
		`{"mountPath":"/var/run/secrets/%x","name":"kube-api-access-%x","readOnly":true},`,
		`{"containerID":"containerd://%x%x","ready":true,"restartCount":0,"started":true},`,
		`"k:{\"uid\":\"%x-%x\"}":{".":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}},`,
		`{"image":"registry.example/%x@sha256:%x","imagePullPolicy":"IfNotPresent"},`,
	}
	var text strings.Builder
	for random := rand.New(rand.NewPCG(1, 1)); text.Len() < 128<<20; {
		fmt.Fprintf(&text, parts[random.IntN(len(parts))], random.Uint64()>>24, random.Uint64()>>24)
	}
	return text.String()
})

func key(n int) string { return fmt.Sprintf("%snamespace-%04d/workload-%09d", prefix, n%997, n) }

// pod returns a value that starts with its seed and key, so that a reader can verify it.
func pod(key string, seed uint64) string {
	offset, length := seed%uint64(len(corpus())-maxPod), minPod+seed>>32%(maxPod-minPod)
	head := fmt.Sprintf("%016x%s", seed, key)
	return head + corpus()[offset:][:int(length)-len(head)]
}

func put(n int) clientv3.Op { return clientv3.OpPut(key(n), pod(key(n), rand.Uint64())) }

// verified returns the size of the pods, which must be intact.
func verified(pods []*mvccpb.KeyValue) (bytes float64) {
	for _, kv := range pods {
		seed, _ := strconv.ParseUint(string(kv.Value[:min(16, len(kv.Value))]), 16, 64)
		require(string(kv.Value) == pod(string(kv.Key), seed), "%s has a wrong value", kv.Key)
		bytes += float64(len(kv.Key) + len(kv.Value))
	}
	return bytes
}

func (m *member) get(ctx context.Context, n int) float64 {
	pods := must(m.Client.Get(ctx, key(n))).Kvs
	require(len(pods) == 1, "%s is missing", key(n))
	return verified(pods)
}

func (b *bench) verify(ctx context.Context, m *member) {
	// A learner serves only serializable reads.
	count := must(m.Client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly(), clientv3.WithSerializable())).Count
	require(int(count) == b.keys, "found %d of %d keys", count, b.keys)
	parallel(4, 100, func(int) {
		pods := must(m.Client.Get(ctx, key(rand.IntN(b.keys)), clientv3.WithSerializable())).Kvs
		require(verified(pods) > 0, "a key is missing")
	})
}

// putAll writes the keys in transactions, which is faster than single puts.
func (b *bench) putAll(ctx context.Context, keys []int) {
	batches := slices.Collect(slices.Chunk(keys, 32))
	parallel(8, len(batches), func(n int) {
		var puts []clientv3.Op
		for _, k := range slices.Compact(slices.Sorted(slices.Values(batches[n]))) {
			puts = append(puts, put(k))
		}
		b.ox.await(ctx, func() bool {
			_, err := b.ox.Client.Txn(ctx).Then(puts...).Commit()
			if !errors.Is(err, rpctypes.ErrTooManyRequests) && !errors.Is(err, rpctypes.ErrTimeout) {
				check(err)
			}
			return err == nil
		})
		if n%10_000 == 9_999 {
			run("fstrim", b.disk.path) // The purged WAL would otherwise fill the host's disk.
			log.Printf("wrote %d%% of %d pods", 100*n/len(batches), len(keys))
		}
	})
}

// hotKeys is the size of the working set, which consists of the first keys.
func (b *bench) hotKeys() int { return min(int(*memory*(1<<30)/20/meanPod), b.keys/4) }

// readHot reads the working set, and returns the bytes that came from the disk.
func (b *bench) readHot(ctx context.Context, m *member) float64 {
	moved := b.disk.meter()
	parallel(8, b.hotKeys(), func(n int) { m.get(ctx, n) })
	return moved().read
}

// startPuts starts 100 puts a second outside the working set, whether or not earlier ones have returned.
func (b *bench) startPuts(m *member, r *row) (stop func()) {
	ctx, cancel := context.WithCancel(b.ctx)
	var running sync.WaitGroup
	var lock sync.Mutex
	running.Go(func() {
		for next := time.Now(); sleep(ctx, time.Until(next)); next = next.Add(10 * time.Millisecond) {
			running.Go(func() {
				ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
				defer cancel()
				_, err := m.Client.Do(ctx, put(b.hotKeys()+rand.IntN(b.keys-b.hotKeys())))
				lock.Lock()
				defer lock.Unlock()
				r.puts = append(r.puts, time.Since(next))
				if err != nil {
					if r.errors++; r.errors == 1 {
						log.Print("a put failed: ", err)
					}
				}
			})
		}
	})
	return func() {
		cancel()
		running.Wait()
		slices.Sort(r.puts)
	}
}
