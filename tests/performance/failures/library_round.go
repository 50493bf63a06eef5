// The course of one round: all libraries on one cluster, through one kind of fault.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

const (
	// The workers write under one prefix, and watch the other, which the driver fills.
	writesPrefix = "writes/"
	feedPrefix   = "feed/"

	// Twelve clients have each combination of a member, one or all endpoints, and a deadline or none.
	clientsPerLibrary = 12
	shortDeadline     = time.Second

	writeInterval = time.Second
	feedInterval  = time.Second
	// Clients have this long to recover. It exceeds every TTL and the libraries' pauses between attempts.
	recoveryLimit = time.Minute
	// Node's get less where a member may have forgotten their token, because they then hang.
	hangLimit = 25 * time.Second
)

func clientName(l library, n int) string { return fmt.Sprint(l.name, "-", n) }

// crowd is all the workers of a round.
type crowd []*worker

// measure returns a cell for each library, by its name.
func (s scenario) measure(tb *testbed, name string) map[string]cell {
	driver, environment := setUp(tb, s)
	defer driver.Close()
	var workers crowd
	for _, l := range s.libraries {
		w := startWorker(l, filepath.Join(*logs, name+"-"+l.name+".log"), environment)
		defer w.close()
		workers = append(workers, w)
	}
	workers.connect(tb.Endpoints(), s.ttl)
	// The first calls are slow, and a load that began meanwhile would pile up.
	workers.each((*worker).put)
	workers.await("get responses", (*worker).hasAllOutcomes)

	stopLoad := startOrders(driver, workers)
	defer stopLoad()
	workers.each((*worker).watch)
	workers.await("write and to see an event", (*worker).isHealthy)
	tb.workers = workers
	tb.strike(tb)

	// A watch that the last blow has silenced must have an event to miss.
	step.Await("a last event", func(ctx context.Context) bool {
		_, err := driver.Put(ctx, fmt.Sprint(feedPrefix, "last-", rand.Int()), "")
		return err == nil
	})
	feed := list(driver, feedPrefix)
	healed := time.Now()
	var last int64
	for _, kv := range feed {
		last = max(last, kv.CreateRevision)
	}
	workers.allow(recoveryLimit, func(w *worker) bool {
		hangs := w.name == "node" && s.credentials.logsIn && !s.usesLinks
		return w.hasRecovered(healed) && w.hasSeen(last) || hangs && time.Since(healed) > hangLimit
	})
	stopLoad()
	workers.allow(outage, (*worker).hasAllOutcomes)

	cells := map[string]cell{}
	listed := time.Now()
	written := list(driver, writesPrefix)
	workers.all(func(w *worker) bool {
		cells[w.name] = w.count(written, feed, healed, listed)
		return true
	})
	return cells
}

// setUp creates the users. It returns the driver's own client, and the workers' environment.
func setUp(tb *testbed, s scenario) (driver *clientv3.Client, environment []string) {
	if s.credentials.logsIn {
		var users []string
		for _, l := range s.libraries {
			for n := range clientsPerLibrary {
				users = append(users, clientName(l, n))
			}
		}
		tb.enableAuth(users)
		environment = []string{"PASSWORD=" + password}
	} else if tb.ClientConfig.TLS != nil {
		tb.enableAuth(nil)
		environment = []string{"CERTIFICATES=" + tb.Dir}
	}
	step.Await("the driver to log in", func(context.Context) bool {
		var err error
		driver, err = clientv3.New(tb.rootConfig(tb.Endpoints()...))
		return err == nil
	})
	return driver, environment
}

// connect creates the clients a few at a time, and waits for the first renewal of each lease.
func (workers crowd) connect(endpoints []string, ttl time.Duration) {
	for n := range clientsPerLibrary {
		// Half of the clients know only one member, as next to a Kubernetes API server.
		own := slices.Concat(endpoints[n%3:], endpoints[:n%3])
		if n >= clientsPerLibrary/2 {
			own = own[:1]
		}
		var deadline time.Duration
		if n%2 == 0 {
			deadline = shortDeadline
		}
		for _, w := range workers {
			w.connect(clientName(w.library, n), own, deadline, ttl)
		}
		if n%3 == 2 {
			workers.await("renew their leases", (*worker).hasLeases)
		}
	}
}

// startOrders feeds the watches and orders writes at a fixed rate, whatever has become of earlier ones.
func startOrders(driver *clientv3.Client, workers crowd) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	every := func(interval time.Duration, action func(n int)) {
		running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				action(n)
				time.Sleep(interval)
			}
		})
	}
	every(feedInterval, func(n int) {
		running.Go(func() { driver.Put(ctx, fmt.Sprint(feedPrefix, n), "") })
	})
	every(writeInterval/clientsPerLibrary, func(n int) {
		for _, w := range workers {
			w.put(clientName(w.library, n%clientsPerLibrary))
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// stir makes every client write and open another watch, and returns while they are at it.
func (workers crowd) stir() {
	workers.each((*worker).watch)
	workers.each((*worker).put)
	time.Sleep(rand.N(5 * time.Millisecond))
}

// markWrites makes the keys of all later writes end with the text.
func (workers crowd) markWrites(text string) {
	for _, w := range workers {
		w.mutex.Lock()
		w.mark = text
		w.mutex.Unlock()
	}
}

func (workers crowd) each(order func(w *worker, client string)) {
	for n := range clientsPerLibrary {
		for _, w := range workers {
			order(w, clientName(w.library, n))
		}
	}
}

func (workers crowd) all(condition func(*worker) bool) bool {
	return !slices.ContainsFunc(workers, func(w *worker) bool { return !w.holds(condition) })
}

func (workers crowd) await(what string, condition func(*worker) bool) {
	for _, w := range workers {
		step.Await("the "+w.name+" clients to "+what, func(context.Context) bool { return w.holds(condition) })
	}
}

// allow gives the workers time to meet a condition. What is then missing counts as harm.
func (workers crowd) allow(patience time.Duration, condition func(*worker) bool) {
	for limit := time.Now().Add(patience); !workers.all(condition) && time.Now().Before(limit); {
		time.Sleep(100 * time.Millisecond)
	}
}
