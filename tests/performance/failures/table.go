// The Markdown table.

package main

import (
	"fmt"
	"strings"
)

type row struct {
	variant variant
	event   event
	// The rounds by the name of the server.
	cells map[string]results
}

var columns = []struct {
	title string
	// value is empty where the column does not apply.
	value func(results) any
}{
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

func printTable(names []string, rows []row) {
	fmt.Printf("Each cell shows %s. Rounds for each cell: %d.\n\n| Event | Members |", strings.Join(names, " / "), len(rows[0].cells[names[0]]))
	for _, column := range columns {
		fmt.Printf(" %s |", column.title)
	}
	fmt.Printf("\n|---|---|%s\n", strings.Repeat("--:|", len(columns)))
	for _, r := range rows {
		fmt.Printf("| %s | %s |", r.event.title, r.variant.title)
		for _, column := range columns {
			var values []string
			for _, name := range names {
				if r.cells[name].total().broken != "" {
					values = append(values, "?")
				} else if value := fmt.Sprint(column.value(r.cells[name])); value != "" {
					values = append(values, value)
				}
			}
			fmt.Printf(" %s |", strings.Join(values, " / "))
		}
		fmt.Println()
	}
}
