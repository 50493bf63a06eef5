// The kinds of requests, and the load that measures their latency.

package main

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
	"oxetcd/tests/launcher/step"
)

// The requests of this time are not counted, because they open connections.
const warmUp = time.Second

const (
	catchUpName          = "catch-up"
	forwardedRenewalName = "renew-follower"
)

type request struct {
	name, title string
	// measure returns false if the request does not apply to the cluster's variant.
	measure func(*testbed, time.Duration) (result, bool)
}

type result struct {
	p50, p99 time.Duration
	failed   int64
}

// A call is one request of a load. Its number is unique within that load.
type call func(ctx context.Context, number int) error

var requests = []request{
	{"read-leader", "Linearizable read on the leader", load(reads, onLeader)},
	{"read-follower", "Linearizable read on a follower", load(reads, onFollower)},
	{"renew-leader", "Lease renewal on the leader", load(renewals, onLeader)},
	{forwardedRenewalName, "Lease renewal on a follower", load(renewals, onFollower)},
	{"put-leader", "Put on the leader", load(puts, onLeader)},
	{"put-follower", "Put on a follower", load(puts, onFollower)},
	{"watch", "From a put on the leader to its event on a follower", load(events, onFollower)},
	{catchUpName, "A member catches up with 100 MB, in seconds", catchUp},
	{"large-leader", "Put of 500 kB on the leader, after a pause", largePuts(onLeader)},
	{"large-follower", "Put of 500 kB on a follower, after a pause", largePuts(onFollower)},
}

func onLeader(tb *testbed) *clientv3.Client   { return tb.leader.Client }
func onFollower(tb *testbed) *clientv3.Client { return tb.follower.Client }

// load starts calls at random times, without waiting for earlier ones.
func load(prepare func(*testbed, *clientv3.Client) call, client func(*testbed) *clientv3.Client) func(*testbed, time.Duration) (result, bool) {
	return func(tb *testbed, duration time.Duration) (result, bool) {
		send := prepare(tb, client(tb))
		arrivals := rand.New(rand.NewPCG(2, 2))
		var mutex sync.Mutex
		var latencies []time.Duration
		var failed atomic.Int64
		var running sync.WaitGroup
		began := time.Now()
		for number, due := 0, time.Duration(0); due < warmUp+duration; number++ {
			due += time.Duration(arrivals.ExpFloat64() * float64(time.Second) / float64(tb.rate))
			time.Sleep(time.Until(began.Add(due)))
			counts := due > warmUp
			running.Go(func() {
				ctx, cancel := context.WithTimeout(tb.ctx, 20*time.Second)
				defer cancel()
				sent := time.Now()
				if send(ctx, number) != nil {
					failed.Add(1)
				}
				latency := time.Since(sent)
				mutex.Lock()
				defer mutex.Unlock()
				if counts {
					latencies = append(latencies, latency)
				}
			})
		}
		running.Wait()
		return summarize(latencies, failed.Load()), true
	}
}

func summarize(latencies []time.Duration, failed int64) result {
	slices.Sort(latencies)
	return result{latencies[len(latencies)/2], latencies[len(latencies)*99/100], failed}
}

// reads sends a write to another member with each read, so that the read has entries to wait for.
func reads(tb *testbed, client *clientv3.Client) call {
	writer := tb.other.Client
	return func(ctx context.Context, _ int) error {
		go writer.Put(tb.ctx, "busy", "")
		_, err := client.Get(ctx, "ready")
		return err
	}
}

func renewals(tb *testbed, client *clientv3.Client) call {
	lease := step.Must(client.Grant(tb.ctx, 3600)).ID
	return func(ctx context.Context, _ int) error {
		_, err := client.KeepAliveOnce(ctx, lease)
		return err
	}
}

func puts(_ *testbed, client *clientv3.Client) call {
	return func(ctx context.Context, number int) error {
		_, err := client.Put(ctx, fmt.Sprint("key/", number), "value")
		return err
	}
}

func events(tb *testbed, client *clientv3.Client) call {
	var waiting sync.Map
	watch := client.Watch(tb.ctx, "watched", clientv3.WithCreatedNotify())
	<-watch
	go func() {
		for response := range watch {
			for _, event := range response.Events {
				if seen, ok := waiting.LoadAndDelete(string(event.Kv.Value)); ok {
					close(seen.(chan struct{}))
				}
			}
		}
	}()
	writer := tb.leader.Client
	return func(ctx context.Context, number int) error {
		seen := make(chan struct{})
		waiting.Store(fmt.Sprint(number), seen)
		go writer.Put(tb.ctx, "watched", fmt.Sprint(number))
		select {
		case <-seen:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// largePuts sends one value at a time, which is several times TCP's initial congestion window. The
// pauses shrink that window only if the retransmission timeout is below Linux's default.
func largePuts(client func(*testbed) *clientv3.Client) func(*testbed, time.Duration) (result, bool) {
	return func(tb *testbed, duration time.Duration) (result, bool) {
		if !tb.putsLarge {
			return result{}, false
		}
		value := make([]byte, 500_000)
		cryptorand.Read(value)

		var latencies []time.Duration
		var failed int64
		for began := time.Now(); time.Since(began) < warmUp+duration || len(latencies) == 0; {
			time.Sleep(100 * time.Millisecond)
			sent := time.Now()
			if _, err := client(tb).Put(tb.ctx, "large", string(value)); err != nil {
				failed++
			}
			if sent.Sub(began) > warmUp {
				latencies = append(latencies, time.Since(sent))
			}
		}
		return summarize(latencies, failed), true
	}
}

// catchUp returns the time from the start of a member that has missed 100 MB until it serves a read.
func catchUp(tb *testbed, _ time.Duration) (result, bool) {
	if !tb.catchesUp {
		return result{}, false
	}
	fault.Kill(&tb.other.Process)
	tb.other.Disconnect()
	fill(tb, tb.leader)
	began := time.Now()
	step.Check(tb.other.Start())
	tb.other.AwaitConnection(clientv3.Config{})
	for {
		if _, err := tb.other.Client.Get(tb.ctx, "ready"); err == nil {
			took := time.Since(began)
			return result{p50: took, p99: took}, true
		}
		step.Check(tb.ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
}

// fill writes 1,000 random values of 100 kB.
func fill(tb *testbed, m *launcher.Member) {
	const writers = 32
	value := make([]byte, 100_000)
	cryptorand.Read(value)
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			for number := writer; number < 1000; number += writers {
				step.Must(m.Client.Put(tb.ctx, fmt.Sprint("large/", number), string(value)))
			}
		})
	}
	running.Wait()
}
