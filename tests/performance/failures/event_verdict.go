// The conditions under which the table of events fails.

package main

import (
	"fmt"
	"time"
)

// The margins for noise. Election timeouts are random, and the members share a machine.
const (
	gapMarginPercent = 20
	gapMargin        = 100 * time.Millisecond
	lateMarginPoints = 5
)

func withMargin(d time.Duration) time.Duration { return d + d*gapMarginPercent/100 + gapMargin }

type eventRow struct {
	setting
	// The rounds by the name of the server.
	cells map[string]results
}

func judgeEvents(rows []eventRow) (problems []string) {
	for _, r := range rows {
		report := func(format string, values ...any) {
			problems = append(problems, r.variant.name+"-"+r.failure.name+": "+fmt.Sprintf(format, values...))
		}
		measured := 0
		for name, rounds := range r.cells {
			if cause := rounds.total().broken; cause != nil {
				report("a round on %s was not measured: %s", name, cause)
			} else {
				measured++
			}
		}
		ours, theirs := r.cells["oxetcd"].total(), r.cells["etcd"].total()
		if ours.failed() > 0 {
			report("oxetcd failed requests: %v", ours.failures)
		}
		if measured < 2 {
			continue
		}
		if a, b := r.cells["oxetcd"].medianGap(), r.cells["etcd"].medianGap(); a > withMargin(b) {
			report("oxetcd's median gap of %d ms exceeds etcd's %d ms by more than %d%% plus %v", a.Milliseconds(), b.Milliseconds(), gapMarginPercent, gapMargin)
		}
		if a, b := ours.overall.percent(), theirs.overall.percent(); ours.onSlow.all > 0 && a > b+lateMarginPoints {
			report("oxetcd's %.1f%% of late requests exceed etcd's %.1f%% by more than %d points", a, b, lateMarginPoints)
		}
	}
	return problems
}
