// What clients and readiness probes notice while something happens.

package main

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	// requestTimeout is longer than the servers' own, so that they decide what fails.
	requestTimeout = 15 * time.Second
	probeInterval  = 250 * time.Millisecond
)

// A phase sends puts at a fixed mean rate, whether or not earlier ones were answered.
type phase struct {
	members  []*launcher.Member
	workload workload
	rate     float64
	// planned is the time that the event may take in addition to -patience.
	planned time.Duration

	// abandon ends the load at once, and the requests in flight do not count.
	abandon context.CancelFunc
	running sync.WaitGroup

	lock sync.Mutex
	outcome
	latencies    []time.Duration
	privateBytes int
	duration     time.Duration
}

// observe returns when the event is over and all requests have been answered.
func (p *phase) observe(event func(context.Context)) {
	requests, abandon := context.WithCancel(context.Background())
	defer abandon()
	p.abandon = abandon
	sending, finish := context.WithCancel(requests)

	for _, m := range p.members {
		p.running.Go(func() {
			for more := true; more; more = step.Sleep(sending, probeInterval) {
				p.probe(requests, m)
			}
		})
	}
	if p.rate > 0 {
		p.running.Go(func() { p.send(sending, requests) })
	}

	began := time.Now()
	p.err = step.Try(func() { within(p.planned+*patience, event) })
	p.duration = time.Since(began)
	finish()
	p.running.Wait()
}

func (p *phase) send(sending, requests context.Context) {
	due := time.Now()
	for n := 0; step.Sleep(sending, time.Until(due)); n++ {
		put := p.workload.put(p.workload.draw())
		p.running.Go(func() { p.put(requests, p.members[n%len(p.members)], put) })
		due = due.Add(time.Duration(p.workload.random.ExpFloat64() / p.rate * float64(time.Second)))
	}
}

func (p *phase) put(requests context.Context, m *launcher.Member, put clientv3.Op) {
	ctx, cancel := context.WithTimeout(requests, requestTimeout)
	defer cancel()
	sent := time.Now()
	_, err := m.Client.Do(ctx, put)

	p.lock.Lock()
	defer p.lock.Unlock()
	p.latencies = append(p.latencies, time.Since(sent))
	if err != nil && requests.Err() == nil {
		p.failedPuts++
	}
}

func (p *phase) probe(requests context.Context, m *launcher.Member) {
	client := http.Client{Timeout: requestTimeout}
	response, err := client.Do(step.Must(http.NewRequestWithContext(requests, http.MethodGet, m.ClientURL()+"/readyz", nil)))
	if err == nil {
		response.Body.Close()
	}
	privateBytes := m.PrivateBytes()

	p.lock.Lock()
	defer p.lock.Unlock()
	p.privateBytes = max(p.privateBytes, privateBytes)
	if (err != nil || response.StatusCode != http.StatusOK) && requests.Err() == nil {
		p.failedProbes++
	}
}

// p99 is in milliseconds, and includes the puts that failed.
func (p *phase) p99() float64 {
	if len(p.latencies) == 0 {
		return 0
	}
	slices.Sort(p.latencies)
	return p.latencies[len(p.latencies)*99/100].Seconds() * 1e3
}
