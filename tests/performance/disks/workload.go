// Objects like those of Kubernetes, and the epochs that age a store.

package main

import (
	"context"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

const (
	keyPrefix          = "/registry/"
	putsPerTransaction = 8
	writers            = 8

	ageingSeed    = 1
	measuringSeed = 33
)

type workload struct {
	random *rand.Rand
	noise  []byte
}

func newWorkload(seed int64) workload {
	w := workload{rand.New(rand.NewSource(seed)), make([]byte, 8<<20)}
	w.random.Read(w.noise)
	return w
}

// draw prefers some objects, so that old and new revisions interleave in the backend.
func (w workload) draw() int { return int(float64(*objects) * math.Pow(w.random.Float64(), 4)) }

// put usually has 1 to 10 kB, half of which compresses. One object in 500 has 100 to 600 kB of
// random bytes, like a Helm release.
func (w workload) put(object int) clientv3.Op {
	key := fmt.Sprintf("%skind-%d/namespace-%d/%08x", keyPrefix, object%7, object%211, uint32(object)*2654435761)
	noise := w.noise[w.random.Intn(len(w.noise)-1<<20):]
	if object%500 == 499 {
		return clientv3.OpPut(key, string(noise[:100_000+w.random.Intn(500_000)]))
	}

	size := min(int(3000*math.Exp(0.7*w.random.NormFloat64())), 60_000)
	return clientv3.OpPut(key, string(noise[:size/2])+strings.Repeat("fieldsV1", size/16))
}

// write makes as many puts as there are objects, as fast as the member accepts them.
func (w workload) write(ctx context.Context, m *launcher.Member, next func() int) (failed int) {
	var lock sync.Mutex
	step.Parallel(writers, (*objects+putsPerTransaction-1)/putsPerTransaction, func(n int) {
		var chosen []int
		var puts []clientv3.Op
		lock.Lock()
		for len(puts) < min(putsPerTransaction, *objects-n*putsPerTransaction) {
			if object := next(); !slices.Contains(chosen, object) {
				chosen = append(chosen, object)
				puts = append(puts, w.put(object))
			}
		}
		lock.Unlock()

		if _, err := m.Client.Txn(ctx).Then(puts...).Commit(); err != nil {
			step.Check(ctx.Err())
			lock.Lock()
			defer lock.Unlock()
			failed += len(puts)
		}
	})
	return failed
}

// epoch writes, and then compacts the previous epoch, as Kubernetes does every five minutes.
func (w workload) epoch(ctx context.Context, m *launcher.Member, next func() int) (failed int) {
	previous := revision(ctx, m)
	failed = w.write(ctx, m, next)
	step.Must(m.Client.Compact(ctx, previous, clientv3.WithCompactPhysical()))
	return failed
}

func agedStore(s launcher.Server) string { return filepath.Join(*stores, s.Name) }

// age creates the server's aged store unless it exists. The cases work on copies of it.
func age(s launcher.Server, dir string) {
	if _, err := os.Stat(agedStore(s)); err == nil {
		log.Printf("reusing %s", agedStore(s))
		return
	}

	tb := newTestbed(s, 1, dir, "ageing")
	defer tb.Close()
	m := tb.Members[0]
	m.Data = agedStore(s) + ".partial"
	step.Check(os.RemoveAll(m.Data))
	start(m)
	m.AwaitService(clientv3.Config{})

	log.Printf("ageing the store of %s by %d epochs", s.Name, *epochs)
	w := newWorkload(ageingSeed)
	// An additional first epoch creates the objects.
	created := 0
	next := func() int {
		if created == *objects {
			return w.draw()
		}
		created++
		return created - 1
	}
	for n := range 1 + *epochs {
		bounded(func(ctx context.Context) {
			failed := w.epoch(ctx, m, next)
			step.Require(failed == 0, "%d puts failed", failed)
			if n == 0 {
				// oxetcd changes its page size by itself after ten minutes, but these epochs take seconds.
				tb.defragment(ctx)
			}
		})
	}

	fault.Terminate(&m.Process)
	step.Check(os.Rename(m.Data, agedStore(s)))
}
