// What the members' processes use together.

package main

import (
	"time"

	"oxetcd/tests/launcher"
)

type usage struct {
	cpu time.Duration
	// The resident memory that no file backs.
	bytes int
}

func usageOf(members []*launcher.Member) (sum usage) {
	for _, m := range members {
		sum.cpu += m.CPU()
		sum.bytes += m.PrivateBytes()
	}
	return sum
}
