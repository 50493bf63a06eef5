// The figures of one round with a sudden event, and of several.

package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const lateAfter = 100 * time.Millisecond

// share counts the requests that took longer than lateAfter.
type share struct{ late, all int }

func (s *share) add(other share) { s.late, s.all = s.late+other.late, s.all+other.all }

func (s share) percent() float64 { return 100 * float64(s.late) / float64(max(s.all, 1)) }

type result struct {
	// Why the round could not be measured, if so.
	broken error
	// The number of failed requests by cause.
	failures map[string]int
	// The longest time for which one client completed no write.
	gap             time.Duration
	slowest         time.Duration
	overall, onSlow share
}

// add accounts for one client, which was sending when the failure struck and until it was stopped.
func (r *result) add(history []request, versions map[string]int64, struck, stopped time.Time, isSlow bool) {
	var requests share
	lastWrite := struck
	for _, q := range history {
		switch {
		case versions[q.key] > 1:
			r.failures["write: APPLIED TWICE"]++
		case q.wrote() && versions[q.key] == 0:
			r.failures["write: ACKNOWLEDGED BUT LOST"]++
		case q.err != nil:
			r.failures[fmt.Sprintf("%s: %.90s", q.kind, q.err)]++
		}
		if q.ended.Before(struck) {
			continue
		}
		took := q.ended.Sub(q.began)
		r.slowest = max(r.slowest, took)
		requests.all++
		if took > lateAfter {
			requests.late++
		}
		if q.wrote() && q.ended.Before(stopped) {
			r.gap, lastWrite = max(r.gap, q.ended.Sub(lastWrite)), q.ended
		}
	}
	r.gap = max(r.gap, stopped.Sub(lastWrite))
	r.overall.add(requests)
	if isSlow {
		r.onSlow = requests
	}
}

func (r result) failed() (count int) {
	for _, n := range r.failures {
		count += n
	}
	return count
}

func (r result) String() string {
	if r.broken != nil {
		return "not measured: " + r.broken.Error()
	}
	return fmt.Sprintf("gap %d ms, slowest %d ms, %d of %d late, failures %v",
		r.gap.Milliseconds(), r.slowest.Milliseconds(), r.overall.late, r.overall.all, r.failures)
}

type results []result

// total has the sums of the counts and the worst of the times.
func (rs results) total() result {
	total := result{failures: map[string]int{}}
	for _, r := range rs {
		total.broken = cmp.Or(total.broken, r.broken)
		for cause, n := range r.failures {
			total.failures[cause] += n
		}
		total.gap, total.slowest = max(total.gap, r.gap), max(total.slowest, r.slowest)
		total.overall.add(r.overall)
		total.onSlow.add(r.onSlow)
	}
	return total
}

func (rs results) medianGap() time.Duration {
	var gaps []time.Duration
	for _, r := range rs {
		gaps = append(gaps, r.gap)
	}
	slices.Sort(gaps)
	return (gaps[(len(gaps)-1)/2] + gaps[len(gaps)/2]) / 2
}
