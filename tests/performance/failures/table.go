// The tables of the benchmark.

package main

import (
	"fmt"

	"oxetcd/tests/launcher"
)

// cellsOf shows the servers side by side, with a question mark for one that was not measured.
func cellsOf[R interface{ isMeasured() bool }](figures launcher.Figures[R], servers []launcher.Server, byServer map[string]R) []string {
	measured := make([]*R, len(servers))
	for n, s := range servers {
		if r := byServer[s.Name]; r.isMeasured() {
			measured[n] = &r
		}
	}
	return figures.Cells(measured, "?")
}

func (rs results) isMeasured() bool { return rs.total().broken == nil }
func (d damage) isMeasured() bool   { return d.broken == nil }

var eventFigures = launcher.Figures[results]{
	{"Failed requests", func(rs results) any { return rs.total().failed() }},
	{"Median gap, ms", func(rs results) any { return rs.medianGap().Milliseconds() }},
	{"Worst gap, ms", func(rs results) any { return rs.total().gap.Milliseconds() }},
	{"Slowest request, ms", func(rs results) any { return rs.total().slowest.Milliseconds() }},
	{"Above 100 ms", func(rs results) any { return lateShare(rs, rs.total().overall) }},
	{"Above 100 ms on that member", func(rs results) any { return lateShare(rs, rs.total().onSlow) }},
}

// lateShare applies only to a slow disk. After other events, the share depends on the length of the round.
func lateShare(rs results, s share) string {
	if rs.total().onSlow.all == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f%%", s.percent())
}

var degradedFigures = launcher.Figures[damage]{
	{"Failed requests", func(d damage) any { return d.balanced.failures() }},
	{"Last failure, ms", func(d damage) any { return d.balanced.lastFailure.Milliseconds() }},
	{"p99, ms", func(d damage) any { return d.balanced.percentile(99).Milliseconds() }},
	{"Lost leases", func(d damage) any { return d.lostLeases }},
	{"Lost watches", func(d damage) any { return d.lostWatches }},
	{"Stale watches", func(d damage) any { return d.staleWatches }},
	{"Failed on that member", func(d damage) any { return d.onVictim.failures() }},
	{"Failed on the others", func(d damage) any { return d.onOthers.failures() }},
	{"Median on the others, ms", func(d damage) any { return d.onOthers.percentile(50).Milliseconds() }},
	{"Elections", func(d damage) any { return d.elections }},
}
