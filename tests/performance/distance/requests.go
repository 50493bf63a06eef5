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
	"oxetcd/tests/launcher/step"
)

// The requests of this time are not counted, because they open connections.
const warmUp = time.Second

const catchUpName = "catch-up"

type request struct {
	name, title string
	// measure returns false if the request does not apply to the cluster's variant.
	measure func(*cluster, time.Duration) (result, bool)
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
	{"renew-follower", "Lease renewal on a follower", load(renewals, onFollower)},
	{"put-leader", "Put on the leader", load(puts, onLeader)},
	{"put-follower", "Put on a follower", load(puts, onFollower)},
	{"watch", "From a put on the leader to its event on a follower", load(events, onFollower)},
	{catchUpName, "A member catches up with 100 MB, in seconds", catchUp},
}

func onLeader(c *cluster) *clientv3.Client   { return c.leader.Client }
func onFollower(c *cluster) *clientv3.Client { return c.follower.Client }

// load starts calls at random times, without waiting for earlier ones.
func load(prepare func(*cluster, *clientv3.Client) call, client func(*cluster) *clientv3.Client) func(*cluster, time.Duration) (result, bool) {
	return func(c *cluster, duration time.Duration) (result, bool) {
		send := prepare(c, client(c))
		arrivals := rand.New(rand.NewPCG(2, 2))
		var mutex sync.Mutex
		var latencies []time.Duration
		var failed atomic.Int64
		var running sync.WaitGroup
		began := time.Now()
		for number, due := 0, time.Duration(0); due < warmUp+duration; number++ {
			due += time.Duration(arrivals.ExpFloat64() * float64(time.Second) / float64(c.rate))
			time.Sleep(time.Until(began.Add(due)))
			counts := due > warmUp
			running.Go(func() {
				ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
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
		slices.Sort(latencies)
		return result{latencies[len(latencies)/2], latencies[len(latencies)*99/100], failed.Load()}, true
	}
}

// reads sends a write to another member with each read, so that the read has entries to wait for.
func reads(c *cluster, client *clientv3.Client) call {
	writer := c.other.Client
	return func(ctx context.Context, _ int) error {
		go writer.Put(c.ctx, "busy", "")
		_, err := client.Get(ctx, "ready")
		return err
	}
}

func renewals(c *cluster, client *clientv3.Client) call {
	lease := step.Must(client.Grant(c.ctx, 3600)).ID
	return func(ctx context.Context, _ int) error {
		_, err := client.KeepAliveOnce(ctx, lease)
		return err
	}
}

func puts(_ *cluster, client *clientv3.Client) call {
	return func(ctx context.Context, number int) error {
		_, err := client.Put(ctx, fmt.Sprint("key/", number), "value")
		return err
	}
}

func events(c *cluster, client *clientv3.Client) call {
	var waiting sync.Map
	watch := client.Watch(c.ctx, "watched", clientv3.WithCreatedNotify())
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
	writer := c.leader.Client
	return func(ctx context.Context, number int) error {
		seen := make(chan struct{})
		waiting.Store(fmt.Sprint(number), seen)
		go writer.Put(c.ctx, "watched", fmt.Sprint(number))
		select {
		case <-seen:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// catchUp returns the time from the start of a member that has missed 100 MB until it serves a read.
func catchUp(c *cluster, _ time.Duration) (result, bool) {
	if !c.catchesUp {
		return result{}, false
	}
	c.other.Kill()
	c.other.Disconnect()
	fill(c, c.leader)
	began := time.Now()
	c.start(c.other)
	c.other.AwaitConnection(clientv3.Config{})
	for {
		if _, err := c.other.Client.Get(c.ctx, "ready"); err == nil {
			took := time.Since(began)
			return result{p50: took, p99: took}, true
		}
		step.Check(c.ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
}

// fill writes 1,000 random values of 100 kB.
func fill(c *cluster, m *launcher.Member) {
	const writers = 32
	value := make([]byte, 100_000)
	cryptorand.Read(value)
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			for number := writer; number < 1000; number += writers {
				step.Must(m.Client.Put(c.ctx, fmt.Sprint("large/", number), string(value)))
			}
		})
	}
	running.Wait()
}
