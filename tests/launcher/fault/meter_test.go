// Tests of the volume's model.

package fault

import (
	"testing"
	"time"
)

func TestWritesQueueOnceTheSavedAllowanceIsSpent(t *testing.T) {
	small := Speed{IOPS: 500, Latency: time.Millisecond}
	for _, c := range []struct {
		name                      string
		speed                     Speed
		writes, bytes, operations int
		last                      time.Duration
	}{
		{"a burst", small, 51, 4096, 51, time.Millisecond},
		{"a queue", small, 551, 4096, 551, 1001 * time.Millisecond},
		{"writes of two operations", small, 51, operationBytes + 1, 102, 101 * time.Millisecond},
		{"the limit of bytes", small, 21, 1e6, 84, 101 * time.Millisecond},
		{"no limit", Speed{}, 1000, operationBytes, 1000, 0},
	} {
		meter, now := Meter{speed: c.speed}, time.Unix(0, 0)
		var last time.Duration
		for range c.writes {
			last = meter.admit(now, c.bytes).Sub(now)
		}
		if last != c.last || meter.traffic.Operations != c.operations || meter.traffic.Bytes != c.writes*c.bytes {
			t.Errorf("%s: the last write took %v, and the traffic is %+v", c.name, last, meter.traffic)
		}
	}
}
