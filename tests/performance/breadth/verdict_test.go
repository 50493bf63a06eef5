// Tests of the verdict, the tables and the selection of cases.

package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// measured returns the readings of one server at N and 10N.
func measured(name, server string, small, large float64) []reading {
	return []reading{
		{Case: name, Server: server, N: 10, Servers: &cost{small, 1}},
		{Case: name, Server: server, N: 100, Large: true, Servers: &cost{large, 2}},
	}
}

// withRatios returns the readings of both servers.
func withRatios(name string, small, large float64) []reading {
	return slices.Concat(measured(name, ours, 10*small, 100*large), measured(name, theirs, 10, 100))
}

func expectProblems(t *testing.T, readings []reading, expected ...string) {
	t.Helper()
	problems := judge(readings)
	if len(problems) != len(expected) {
		t.Fatalf("expected %q, but got %q", expected, problems)
	}
	for at, p := range problems {
		if !strings.Contains(p.text, expected[at]) {
			t.Errorf("expected %q in %q", expected[at], p.text)
		}
	}
}

func TestARowFailsBeyondTheMarginAtEitherSize(t *testing.T) {
	tolerated := rowLimit * (1 + rowNoise)
	expectProblems(t, withRatios("a/b", tolerated-0.01, tolerated-0.01))
	expectProblems(t, withRatios("a/b", tolerated+0.01, 0.1), "a/b: ")
	expectProblems(t, withRatios("a/b", 0.1, tolerated+0.01), "a/b: ")
	expectProblems(t, measured("a/b", ours, 1000, 1000))
}

func TestAnExcusedRowHasItsOwnLimitAndShowsItsReason(t *testing.T) {
	excuses["a/b"] = excuse{2, "a reason"}
	defer delete(excuses, "a/b")

	expectProblems(t, withRatios("a/b", 2, 2))
	expectProblems(t, withRatios("a/b", 2, 2.01*(1+rowNoise)), "the limit of 2")
	if text, _ := verdict("a/b", pair{2, 2}, rowLimit); text != "a reason" {
		t.Errorf("the verdict is %q", text)
	}
}

func TestExcusesAndYardsticksNameExistingCases(t *testing.T) {
	var names []string
	for name := range excuses {
		names = append(names, strings.TrimSuffix(strings.TrimSuffix(name, " [command]"), " [server]"))
	}
	for name, lists := range yardsticks {
		names = append(append(names, name), lists...)
	}
	for _, name := range names {
		if choose(groups, func(other string) bool { return other == name }) == nil {
			t.Errorf("no case is named %q", name)
		}
	}
}

func TestAFailedCaseFailsTheRun(t *testing.T) {
	expectProblems(t, []reading{{Case: "a/b", Server: theirs, N: 7, Failure: "wrong"}}, "a/b failed on etcd at 7: wrong")
}

func TestTheMedianIsJudgedOnlyWithAllGroups(t *testing.T) {
	var readings []reading
	for _, g := range groups {
		readings = append(readings, withRatios(g.name+"/case", 0.1, medianLimit*(1+medianNoise)+0.01)...)
	}
	expectProblems(t, readings, "the median")
	expectProblems(t, readings[4:])
}

func TestAMultipleCountsCommandAndServerAndNeedsAllYardsticks(t *testing.T) {
	diff := measured("extras/diff of N keys", ours, 10, 1000)
	diff[0].Command = &cost{CPUms: 2}
	diff[1].Command = &cost{CPUms: 200}
	readings := slices.Concat(diff, measured(listOfNew, ours, 2, 20))
	expectProblems(t, readings)

	readings = append(readings, measured(listOfOld, ours, 4, 40)...)
	if ratio := multiplesOf(readings)[0].ratio(); ratio != (pair{2, 20}) {
		t.Errorf("the multiples are %v", ratio)
	}
	expectProblems(t, readings, "diff of N keys: 20.00")
}

func TestTheTablesHaveASummaryAndTheWorstRowFirst(t *testing.T) {
	command := measured("a/own", ours, 1, 2)
	command[1].Command = &cost{30, 4}
	readings := slices.Concat(command[1:], withRatios("a/good", 0.6, 0.1), withRatios("a/fair", 0.2, 0.2),
		withRatios("a/bad", 0.1, 1.5), withRatios("a/middle", 0.4, 0.4))

	var out strings.Builder
	printTables(&out, readings)
	rest := out.String()
	for _, line := range []string{
		"- Compared rows: 4\n",
		"- Median ratio at the larger size: 0.300\n",
		"- Rows above 0.5: 1 at the larger size, and 2 at either size\n",
		"- Rows above 1: 1 at the larger size, and 1 at either size\n",
		"| a/bad | 10→100 | 1→150 | 10→100 | 0.1→1.5 | 2 / 2 | 1.50 exceeds",
		"| a/middle |", "| a/fair |", "| a/good |",
		"| a/own [command] | 100 | 30 | 4 |\n| a/own [server] | 100 | 2 | 2 |\n",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, line); !found {
			t.Fatalf("%q is missing or misplaced in %s", line, &out)
		}
	}
}

func TestALaterRunReplacesReadingsOfTheSameSetting(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raw.json")
	run := func(readings ...reading) []reading {
		j, err := openJournal(path, "one")
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range readings {
			j.add(r)
		}
		return j.readings
	}

	run(append(withRatios("a/b", 9, 0.1), reading{Case: "a/c", Server: ours, Failure: "wrong"})...)
	expectProblems(t, run(), "a/c failed", "a/b: 9.00")
	run(measured("a/b", ours, 1, 1)[0], measured("a/c", ours, 1, 1)[0])
	expectProblems(t, run())
	if _, err := openJournal(path, "another"); err == nil {
		t.Error("readings of other inputs were accepted")
	}
}

func TestTheMedianOfAttemptsKeepsAFailure(t *testing.T) {
	all := slices.Concat(measured("a/b", ours, 9, 0), measured("a/b", ours, 1, 0), measured("a/b", ours, 2, 0))
	if cpu := medianOf(all, all[0]).totalCPU(); cpu != 2 {
		t.Errorf("the median is %v", cpu)
	}
	all[2].Failure = "wrong"
	if medianOf(all, all[0]).Failure == "" {
		t.Error("the failure is lost")
	}
}

func TestACaseBringsTheEarlierOnesThatItNeeds(t *testing.T) {
	cases := []testCase{once("a", nil).needed(), once("b", nil), once("c", nil), once("d", nil).needed()}
	all := []group{{name: "g", cases: cases}, {name: "h", cases: cases}}
	chosen := choose(all, func(name string) bool { return name == "g/c" })
	if len(chosen) != 1 || len(chosen[0].cases) != 2 || chosen[0].cases[0].name != "a" || chosen[0].cases[1].name != "c" {
		t.Errorf("chose %+v", chosen)
	}
}

func TestKeysSortLikeTheirNumbers(t *testing.T) {
	for _, in := range allInputs {
		if !slices.IsSorted(times(2000, in.key)) {
			t.Errorf("the keys of %s are out of order", in.name)
		}
	}
}
