// The model of a cloud volume: writes wait in one queue for their allowance, and reads are free.

package fault

import (
	"sync"
	"time"
)

const (
	// operationBytes is the most that counts as one operation, as on EBS and Azure.
	operationBytes = 256 << 10
	bytesPerSecond = 100_000_000
	// savedAllowance is how much unused time a volume can spend in a burst.
	savedAllowance = 100 * time.Millisecond
)

// A Speed of zero is unlimited.
type Speed struct {
	IOPS    int
	Latency time.Duration
}

// Traffic counts writes. Delayed counts those that a limit has held up.
type Traffic struct{ Operations, Bytes, Delayed int }

// An allowance is used up until this time.
type allowance struct{ until time.Time }

// spend returns how long a write must wait for its turn.
func (a *allowance) spend(now time.Time, cost time.Duration) time.Duration {
	wait := max(a.until.Sub(now), -savedAllowance)
	a.until = now.Add(wait + cost)
	return max(wait, 0)
}

// A Meter's exported methods are called through net/rpc.
type Meter struct {
	lock              sync.Mutex
	speed             Speed
	traffic           Traffic
	operations, bytes allowance
}

func (m *Meter) Limit(speed Speed, _ *struct{}) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.speed = speed
	return nil
}

func (m *Meter) Traffic(_ struct{}, traffic *Traffic) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	*traffic = m.traffic
	return nil
}

// admit counts a write, and returns the time at which it completes.
func (m *Meter) admit(now time.Time, bytes int) time.Time {
	m.lock.Lock()
	defer m.lock.Unlock()

	operations := (bytes + operationBytes - 1) / operationBytes
	m.traffic.Operations += operations
	m.traffic.Bytes += bytes
	if m.speed.IOPS == 0 {
		return now
	}

	delay := m.speed.Latency + max(
		m.operations.spend(now, time.Duration(operations)*time.Second/time.Duration(m.speed.IOPS)),
		m.bytes.spend(now, time.Duration(bytes)*time.Second/bytesPerSecond))
	if delay > 0 {
		m.traffic.Delayed++
	}
	return now.Add(delay)
}
