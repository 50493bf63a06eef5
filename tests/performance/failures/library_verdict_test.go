// Tests of the counts and of the verdict.

package main

import (
	"os"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"oxetcd/tests/launcher/step"
)

func TestOnlyAvoidableOrRepeatedlyGreaterHarmFails(t *testing.T) {
	none, broken := cell{}, cell{broken: "no fault struck"}
	for _, test := range []struct {
		name, library string
		// The cells of oxetcd and etcd in each round that is needed.
		rounds [][2]cell
		passes bool
	}{
		{"no harm", "go", [][2]cell{{none, none}}, true},
		{"harm on etcd", "go", [][2]cell{{none, duplicates(9)}}, true},
		{"avoidable harm, though less than on etcd", "go", [][2]cell{{duplicates(1), duplicates(9)}}, false},
		{"the library's harm on both", "node", [][2]cell{{duplicates(24), duplicates(16)}}, true},
		{"more of it by chance", "node", [][2]cell{{duplicates(9), none}, {none, duplicates(7)}}, true},
		{"four against none every time", "node", slices.Repeat([][2]cell{{duplicates(4), none}}, 4), false},
		{"more of it in all rounds but one", "node", [][2]cell{{duplicates(9), none}, {none, none}, {duplicates(2), none}, {duplicates(3), none}, {duplicates(1), none}}, false},
		{"oxetcd not measured", "node", [][2]cell{{broken, none}}, false},
		{"etcd not measured once", "go", [][2]cell{{none, broken}, {none, none}}, true},
		{"etcd never measured", "go", [][2]cell{{none, broken}, {none, broken}, {none, broken}}, false},
	} {
		r, v := judgeRounds(test.library, test.rounds)
		if (len(v.problems) == 0) != test.passes || len(r.rounds) != len(test.rounds) {
			t.Errorf("%s: got %q after %d rounds", test.name, v.problems, len(r.rounds))
		}
	}
}

func TestHarmOfAnEarlierRoundIsCountedAndItsExcuseIsNamed(t *testing.T) {
	r, v := judgeRounds("node", [][2]cell{{duplicates(4), {}}, {}, {}})
	if total := r.total("oxetcd", func(c cell) int { return c.harm[duplicateWrites] }); total != 4 {
		t.Errorf("the table has %d duplicates", total)
	}
	matches := func(e excuse, name string) bool { return e.allowance == name && e.count == 4 }
	if !slices.EqualFunc(v.excuses, []string{"node-repeats-write", singleBlow}, matches) {
		t.Errorf("got %v", v.excuses)
	}
}

func duplicates(count int) cell { return cell{harm: [harms]int{duplicateWrites: count}} }

func judgeRounds(name string, rounds [][2]cell) (libraryRow, verdict) {
	rows, v := judge(func(attempt int) []libraryRow {
		cells := map[string]cell{"oxetcd": rounds[attempt-1][0], "etcd": rounds[attempt-1][1]}
		return []libraryRow{{library: library{name: name}, rounds: []map[string]cell{cells}}}
	})
	return rows[0], v
}

func TestReportsAreCountedAsTheApplicationSeesThem(t *testing.T) {
	log := step.Must(os.Create(t.TempDir() + "/log"))
	defer log.Close()
	w := &worker{input: log, log: log, clients: map[string]*client{}, writes: map[string]*write{}, watches: map[string]*watch{}}
	healed := time.Now().Add(-time.Second)
	for _, name := range []string{"renewing", "told", "silent"} {
		w.connect(name, nil, 0, 0)
		w.put(name)
	}
	for range 4 {
		w.watch("told")
	}
	written := []*mvccpb.KeyValue{{Key: []byte("writes/renewing/0"), Version: 1}, {Key: []byte("writes/told/1"), Version: 2}}
	feed := []*mvccpb.KeyValue{{CreateRevision: 2}, {CreateRevision: 4}, {CreateRevision: 6}}
	count := func(written []*mvccpb.KeyValue) cell {
		return w.count(written, feed, healed, time.Now().Add(time.Second))
	}
	if count(written).broken == "" {
		t.Error("a round without a successful write was measured")
	}
	for _, line := range []string{
		"renewed renewing", "renewed told", "lost told expired",
		"wrote writes/renewing/0", "failed writes/told/1 timeout",
		"event told/0 2", "event told/0 4", "event told/0 6",
		"event told/1 2", "event told/1 6",
		"event told/2 2",
		"event told/3 2", "ended told/3 stopped",
	} {
		w.record(line)
	}
	want := [harms]int{duplicateWrites: 1, watchesWithGaps: 2, endedWatches: 1, lostLeases: 2}
	if got := count(written); got.harm != want || got.missedEvents != 3 {
		t.Errorf("got %v with %d missed events", got, got.missedEvents)
	}
	if count(written[1:]).broken == "" {
		t.Error("the loss of a successful write went unnoticed")
	}
}
