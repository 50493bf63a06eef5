// The Markdown table, and the conditions under which the benchmark fails.

package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"oxetcd/tests/launcher"
)

// The margins for noise, because the members and the network share a machine.
const (
	marginPercent = 15
	margin        = time.Millisecond
	// The start of a member includes timers of about this length.
	catchUpMargin = time.Second
)

// batchWait allows for half of the 2 ms between the batches in which a follower forwards renewals.
// etcd forwards each renewal in a request of its own.
const batchWait = time.Millisecond

type cell struct{ variant, request, server string }

type table struct {
	servers  []string
	variants []variant
	requests []request
	results  map[cell]result
}

func (v variant) title() string {
	title := fmt.Sprintf("%d members, %d ms, %d/s", v.size, v.roundTrip.Milliseconds(), v.rate)
	if v.loss > 0 {
		title += fmt.Sprintf(", %d%% loss", v.loss)
	}
	return title
}

func (t table) print() {
	var titles []string
	for _, v := range t.variants {
		titles = append(titles, v.title())
	}
	fmt.Printf("Each cell shows %s, as the p50 and p99 in round trips.\n\n", launcher.SideBySide(t.servers))
	printed := launcher.NewTable(os.Stdout, launcher.Left("Request"), launcher.Left(titles...))

	for _, r := range t.requests {
		cells := []string{r.title}
		for _, v := range t.variants {
			cells = append(cells, launcher.SideBySide(t.texts(v, r)))
		}
		printed.Row(cells...)
	}
}

func (t table) texts(v variant, r request) (texts []string) {
	trips := func(latency time.Duration) float64 { return float64(latency) / float64(v.roundTrip) }
	for _, server := range t.servers {
		result, isMeasured := t.results[cell{v.name, r.name, server}]
		switch {
		case !isMeasured:
		case r.name == catchUpName:
			texts = append(texts, fmt.Sprintf("%.1f", result.p50.Seconds()))
		case result.failed > 0:
			texts = append(texts, fmt.Sprint(result.failed, " failed"))
		default:
			texts = append(texts, fmt.Sprintf("%.2f, %.2f", trips(result.p50), trips(result.p99)))
		}
	}
	return texts
}

// fill measures a variant. Where oxetcd is slower, both servers are measured twice more, and the
// median decides. The failed requests of all three measurements count.
func (t table) fill(v variant, measure func([]request) map[cell]result) {
	maps.Copy(t.results, measure(t.requests))
	slower := slices.DeleteFunc(slices.Clone(t.requests), func(r request) bool { return !t.isSlower(v, r) })
	if len(slower) == 0 {
		return
	}

	second, third := measure(slower), measure(slower)
	for at := range second {
		all := []result{t.results[at], second[at], third[at]}
		slices.SortFunc(all, func(a, b result) int { return cmp.Compare(a.p50, b.p50) })
		median := all[1]
		median.failed += all[0].failed + all[2].failed
		t.results[at] = median
	}
}

// isSlower compares only the p50, because the p99 of a few hundred requests depends on two of them.
func (t table) isSlower(v variant, r request) bool {
	theirs, isMeasured := t.results[cell{v.name, r.name, "etcd"}]
	limit := theirs.p50 + theirs.p50*marginPercent/100 + margin
	switch r.name {
	case catchUpName:
		limit += catchUpMargin
	case forwardedRenewalName:
		limit += batchWait
	}
	return isMeasured && t.results[cell{v.name, r.name, "oxetcd"}].p50 > limit
}

func (t table) judge() (problems []string) {
	for _, v := range t.variants {
		for _, r := range t.requests {
			ours := t.results[cell{v.name, r.name, "oxetcd"}]
			if ours.failed > 0 {
				problems = append(problems, fmt.Sprintf("%s, %s: oxetcd failed %d requests", v.name, r.name, ours.failed))
			}
			if t.isSlower(v, r) {
				theirs := t.results[cell{v.name, r.name, "etcd"}]
				problems = append(problems, fmt.Sprintf("%s, %s: oxetcd took %v and etcd %v", v.name, r.name, ours.p50, theirs.p50))
			}
		}
	}
	return problems
}
