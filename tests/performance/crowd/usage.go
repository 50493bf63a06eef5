// What the members' processes use, according to /proc.

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// The unit of CPU time in /proc.
const tick = 10 * time.Millisecond

type usage struct {
	cpu time.Duration
	// The resident memory that no file backs.
	bytes int
}

func usageOf(members []*launcher.Member) (sum usage) {
	for _, m := range members {
		fieldsAfter := func(file, label string) []string {
			text := step.Must(os.ReadFile(fmt.Sprintf("/proc/%d/%s", m.PID(), file)))
			_, rest, _ := strings.Cut(string(text), label)
			return strings.Fields(rest)
		}
		// These are utime and stime, which are counted from the end of the program's name.
		for _, ticks := range fieldsAfter("stat", ")")[11:13] {
			sum.cpu += time.Duration(step.Must(strconv.Atoi(ticks))) * tick
		}
		sum.bytes += step.Must(strconv.Atoi(fieldsAfter("status", "RssAnon:")[0])) << 10
	}
	return sum
}
