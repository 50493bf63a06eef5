// The Markdown tables, whose rows are printed as they are measured.

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
)

var (
	currentTitles []string
	rowsPrinted   int
)

// printRow begins a new table if the previous row had other titles.
func printRow(titles []string, cells ...string) {
	if !slices.Equal(titles, currentTitles) {
		fmt.Printf("\n| %s |\n|%s\n", strings.Join(titles, " | "), strings.Repeat("---|", len(titles)))
		currentTitles = titles
	}
	fmt.Printf("| %s |\n", strings.Join(cells, " | "))
	rowsPrinted++
}

func (r row) print(servers []launcher.Server, d dimension, o operation) {
	titles := []string{"Case", "N", "Operation", "Cost", "Work"}
	cells := []string{d.name, fmt.Sprint(d.size()), o.name, r.metric.title, fmt.Sprint("×", r.work)}
	for _, s := range servers {
		readings := r.readings[s.Name]
		titles = append(titles, s.Name+", N→10N")
		cells = append(cells, rounded(readings[0].value)+"→"+rounded(readings[1].value))
	}
	printRow(append(titles, "Verdict"), append(cells, cmp.Or(strings.Join(r.problems(), "; "), "ok"))...)
}

func rounded(value float64) string {
	if value >= 100 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.3g", value)
}
