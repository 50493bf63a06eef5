// Which readings fail the benchmark.

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

type problem struct {
	text string
	// costlyCase is set if another measurement of that case could remove the problem.
	costlyCase string
}

// verdict judges the ratios of a row at both sizes. Its text also names an excuse that was needed.
func verdict(name string, ratio pair, usualLimit float64) (text string, fails bool) {
	worst := max(ratio[0], ratio[1])
	limit := cmp.Or(excuses[name].limit, usualLimit)
	switch {
	case worst > limit*(1+rowNoise):
		return fmt.Sprintf("%.2f exceeds the limit of %v", worst, limit), true
	case worst <= usualLimit:
		return "ok", false
	default:
		return cmp.Or(excuses[name].reason, "within the margin for noise"), false
	}
}

func judge(readings []reading) (problems []problem) {
	for _, r := range readings {
		if r.Failure != "" {
			problems = append(problems, problem{text: r.describeFailure()})
		}
	}

	rows := compared(rowsOf(readings))
	for _, r := range rows {
		if text, fails := verdict(r.name, r.ratio(), rowLimit); fails {
			problems = append(problems, problem{r.name + ": " + text, r.caseName})
		}
	}
	for _, m := range multiplesOf(readings) {
		if text, fails := verdict(m.caseName, m.ratio(), multipleLimit); fails {
			problems = append(problems, problem{m.caseName + ": " + text, m.caseName})
		}
	}

	// The median of some groups says nothing.
	if len(rows) > 0 && hasAllGroups(readings) && medianRatio(rows) > medianLimit*(1+medianNoise) {
		text := fmt.Sprintf("the median of %.2f exceeds the limit of %v", medianRatio(rows), medianLimit)
		problems = append(problems, problem{text: text})
	}
	return problems
}

func hasAllGroups(readings []reading) bool {
	for _, g := range groups {
		if !slices.ContainsFunc(readings, func(r reading) bool { return strings.HasPrefix(r.Case, g.name+"/") }) {
			return false
		}
	}
	return true
}
