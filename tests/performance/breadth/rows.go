// The rows that put the readings of both servers and sizes side by side.

package main

import (
	"cmp"
	"slices"
)

// A pair has a figure at N and at 10N. It is 0 if that size was not measured.
type pair [2]float64

// last returns the figure at the larger size that was measured.
func (p pair) last() float64 { return cmp.Or(p[1], p[0]) }

func (p pair) over(divisor pair) (quotient pair) {
	for size := range p {
		if divisor[size] > 0 {
			quotient[size] = p[size] / divisor[size]
		}
	}
	return quotient
}

func (r reading) size() int {
	if r.Large {
		return 1
	}
	return 0
}

// A side has the costs of one server.
type side struct{ cpu, peak pair }

// A row belongs to a case. One that runs a command has a row for it, and another for the server.
type row struct {
	name, caseName string
	n              pair
	ours, theirs   side
}

func (r *row) ratio() pair { return r.ours.cpu.over(r.theirs.cpu) }

// rowsOf returns the highest ratio first. Rows without one keep their order at the end.
func rowsOf(readings []reading) (rows []*row) {
	byName := map[string]*row{}
	add := func(r reading, suffix string, c *cost) {
		if c == nil {
			return
		}
		name := r.Case + suffix
		if byName[name] == nil {
			byName[name] = &row{name: name, caseName: r.Case}
			rows = append(rows, byName[name])
		}

		target := byName[name]
		s := &target.theirs
		if r.Server == ours {
			s = &target.ours
		}
		target.n[r.size()] = float64(r.N)
		s.cpu[r.size()] = c.CPUms
		s.peak[r.size()] = c.PeakMiB
	}

	for _, r := range readings {
		if r.Command == nil {
			add(r, "", r.Servers)
			continue
		}
		add(r, " [command]", r.Command)
		add(r, " [server]", r.Servers)
	}
	slices.SortStableFunc(rows, func(a, b *row) int { return cmp.Compare(b.ratio().last(), a.ratio().last()) })
	return rows
}

// compared returns the rows that have a ratio.
func compared(rows []*row) []*row {
	return slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return r.ratio().last() == 0 })
}

// medianRatio takes the result of compared, which must not be empty.
func medianRatio(rows []*row) float64 {
	return (rows[(len(rows)-1)/2].ratio().last() + rows[len(rows)/2].ratio().last()) / 2
}

const (
	listOfNew = "extras/get --prefix"
	listOfOld = "extras/get --prefix --rev"
)

// yardsticks has the cases that list or put the same values as a command without a counterpart.
var yardsticks = map[string][]string{
	"extras/ls -l of N keys":              {listOfNew},
	"extras/diff of N keys":               {listOfNew, listOfOld},
	"extras/restore-keys, N changed keys": {listOfNew, listOfOld},
	"extras/restore-keys, N deleted keys": {listOfOld},

	"files/export as YAML":             {"files/get --prefix"},
	"files/export as JSON":             {"files/get --prefix"},
	"files/import of N keys from YAML": {"files/put of N keys, one by one"},
	"files/import of N keys from JSON": {"files/put of N keys, one by one"},
}

// A multiple compares a case with its yardsticks. Both costs include the command and the server.
type multiple struct {
	caseName   string
	cpu, lists pair
}

func (m multiple) ratio() pair { return m.cpu.over(m.lists) }

func multiplesOf(readings []reading) (multiples []multiple) {
	totals := map[string]pair{}
	var names []string
	for _, r := range readings {
		total, seen := totals[r.Case]
		if !seen && yardsticks[r.Case] != nil {
			names = append(names, r.Case)
		}
		total[r.size()] = r.totalCPU()
		totals[r.Case] = total
	}

	for _, name := range names {
		m := multiple{caseName: name, cpu: totals[name]}
		for size := range m.lists {
			costs := times(len(yardsticks[name]), func(at int) float64 { return totals[yardsticks[name][at]][size] })
			if slices.Contains(costs, 0) {
				continue
			}
			for _, cost := range costs {
				m.lists[size] += cost
			}
		}
		if m.ratio().last() > 0 {
			multiples = append(multiples, m)
		}
	}
	return multiples
}
