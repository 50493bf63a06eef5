// Tests of the attribution of slow requests.

package main

import (
	"testing"
	"time"

	"oxetcd/tests/launcher"
)

func at(ms int64) time.Time { return time.UnixMilli(ms) }

var someEvents = timeline{
	{compaction, "m0", at(1000), at(5000)},
	{compaction, "m1", at(1000), at(4000)},
	{rotation, "m1", at(3000), at(3000)},
}

func TestARequestGetsTheRarestCauseThatOverlapsIt(t *testing.T) {
	for began, want := range map[int64]cause{500: other, 2000: compaction, 3050: rotation, 5200: other} {
		if got := someEvents.explain(at(began), at(began+60)); got != want {
			t.Errorf("the request at %d ms has the cause %q, expected %q", began, got, want)
		}
	}
}

func TestAnEventCountsOnlyIfEveryMemberHadIt(t *testing.T) {
	members := []*launcher.Member{{Name: "m0"}, {Name: "m1"}}
	for kind, want := range map[cause]int{compaction: 1, rotation: 0} {
		if got := someEvents.leastCount(kind, members); got != want {
			t.Errorf("%q is counted %d times, expected %d", kind, got, want)
		}
	}
}
