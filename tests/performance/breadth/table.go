// The summary and the Markdown tables.

package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
)

func (p pair) String() string {
	var figures []string
	for _, figure := range p {
		if figure > 0 {
			figures = append(figures, launcher.Rounded(figure))
		}
	}
	return cmp.Or(strings.Join(figures, "→"), "-")
}

func peakOf(s side) string { return pair{s.peak.last()}.String() }

func printTables(out io.Writer, readings []reading) {
	rows := rowsOf(readings)
	withRatio := compared(rows)
	fmt.Fprintf(out, "\nThe readings are from `%s`, and from %s.\n", readings[0].Setting, describeBuilds(readings))
	if len(withRatio) > 0 {
		printSummary(out, withRatio)
		printComparisons(out, withRatio)
	}
	if len(rows) > len(withRatio) {
		printOthers(out, rows[len(withRatio):])
	}
	if multiples := multiplesOf(readings); len(multiples) > 0 {
		printMultiples(out, multiples)
	}
}

// describeBuilds shows whether a file of readings mixes several builds of oxetcd.
func describeBuilds(readings []reading) string {
	var builds []string
	for _, r := range readings {
		if r.Server == ours && !slices.Contains(builds, r.Build) {
			builds = append(builds, r.Build)
		}
	}
	return "oxetcd with the SHA-256 " + cmp.Or(strings.Join(builds, " and "), "-")
}

func printSummary(out io.Writer, rows []*row) {
	fmt.Fprintf(out, "\n- Compared rows: %d\n", len(rows))
	fmt.Fprintf(out, "- Median ratio at the larger size: %.3f\n", medianRatio(rows))
	for _, limit := range []float64{rowLimit, 1} {
		var atLarger, atEither int
		for _, r := range rows {
			ratio := r.ratio()
			if ratio.last() > limit {
				atLarger++
			}
			if max(ratio[0], ratio[1]) > limit {
				atEither++
			}
		}
		fmt.Fprintf(out, "- Rows above %v: %d at the larger size, and %d at either size\n", limit, atLarger, atEither)
	}
}

func printComparisons(out io.Writer, rows []*row) {
	fmt.Fprintln(out)
	table := launcher.NewTable(out, launcher.Left("Case"),
		launcher.Right("N", "oxetcd, CPU ms", "etcd, CPU ms", "Ratio", "Peak MiB, oxetcd / etcd"), launcher.Left("Verdict"))
	for _, r := range rows {
		text, _ := verdict(r.name, r.ratio(), rowLimit)
		peaks := launcher.SideBySide([]string{peakOf(r.ours), peakOf(r.theirs)})
		table.Row(r.name, r.n.String(), r.ours.cpu.String(), r.theirs.cpu.String(), r.ratio().String(), peaks, text)
	}
}

// printOthers prints the rows that only one server has.
func printOthers(out io.Writer, rows []*row) {
	fmt.Fprintln(out)
	table := launcher.NewTable(out, launcher.Left("Case without a comparison"), launcher.Right("N", "CPU ms", "Peak MiB"))
	for _, r := range rows {
		s := cmp.Or(r.ours, r.theirs)
		table.Row(r.name, r.n.String(), s.cpu.String(), peakOf(s))
	}
}

func printMultiples(out io.Writer, multiples []multiple) {
	fmt.Fprintln(out)
	table := launcher.NewTable(out, launcher.Left("Command and server", "Yardstick"),
		launcher.Right("CPU ms", "Yardstick, CPU ms", "Multiple"), launcher.Left("Verdict"))
	for _, m := range multiples {
		text, _ := verdict(m.caseName, m.ratio(), multipleLimit)
		lists := strings.Join(yardsticks[m.caseName], " + ")
		table.Row(m.caseName, lists, m.cpu.String(), m.lists.String(), m.ratio().String(), text)
	}
}
