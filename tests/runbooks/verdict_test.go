// Tests of the verdict, and of the manual's list of differences.

package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"oxetcd/tests/launcher/step"
)

// ending describes three running hosts. In "ab:12 c:1", a and b serve two keys, and c serves one of them.
func ending(text string) outcome {
	o := outcome{done: 1, running: "abc", harmed: []string{""}}
	for word := range strings.FieldsSeq(text) {
		switch name, value, _ := strings.Cut(word, ":"); name {
		case "stuck":
			o.stuck = "an action"
			o.done = 0
		case "harmed":
			o.harmed = strings.Split(value, ",")
		case "sole":
			o.sole = value
		case "undone":
			o.undone = each(value)
		default:
			o.histories = append(o.histories, history{name, each(value)})
		}
	}
	return o
}

// resultOf lets oxetcd end alike in every run.
func resultOf(ours, theirs string, repetitions ...string) result {
	r := result{pair: pair{ending(ours), ending(theirs)}}
	for _, text := range repetitions {
		r.repetitions = append(r.repetitions, pair{r.ours, ending(text)})
	}
	return r
}

func TestEveryShortfallFailsTheRun(t *testing.T) {
	for ours, expected := range map[string]shortfall{
		"abc:12 harmed:b": harmedOriginal,
		"abc:12 stuck":    stuckRunbook,
		"":                noHistory,
		"ab:12 c:12":      splitHistory,
		"abc:13":          lostWrites,
		"ab:12":           idleMembers,
	} {
		problems := judge([]result{resultOf(ours, "abc:12")})
		if len(problems) != 1 || !strings.HasSuffix(problems[0], string(expected)) {
			t.Errorf("%q has the problems %q, expected %q", ours, problems, expected)
		}
	}
}

func TestEtcdSetsTheStandardAndDifferencesAreNarrow(t *testing.T) {
	for _, c := range []struct {
		ours, theirs string
		expected     verdict
	}{
		{"abc:1", "abc:1", equal},
		{"abc:1 harmed:a", "abc:1 harmed:b", equal},
		{"abc:12", "abc:1", better},
		{"abc:1", "a:1 bc:1", better},
		{"", "a:1 bc:1", bothUnsound},
		{"stuck", "abc:1 harmed:a stuck", bothUnsound},
		{"stuck", "a:1 bc:1", worse},
		{"abc:1 harmed:a", "stuck", worse},
		{"abc:1 harmed:,a", "abc:1 harmed:a,", worse},

		{"bc:1 sole:a", "a:12", "old-quorum-wins"},
		{"bc:1 sole:a", "a:12 bc:1", "old-quorum-wins"},
		{"bc:1", "a:12", worse},
		{"sole:a", "a:12", worse},
		{"a:1 sole:a", "a:12", worse},
		{"bc:1 sole:a harmed:b", "a:12", worse},
		{"bc:1 sole:a stuck", "a:12", worse},

		{"bc:12 sole:a", "abc:12", "old-copy-waits"},
		{"bc:1 sole:a", "abc:12", worse},
		{"b:12 sole:a", "abc:12", worse},
		{"a:1 bc:12 sole:a", "abc:12", worse},

		{"abc:13 undone:2", "abc:123", equal},
		{"abc:1 undone:2", "abc:123", worse},
		{"bc:13 undone:2", "abc:123", worse},
	} {
		if found := resultOf(c.ours, c.theirs).verdict(); found != c.expected {
			t.Errorf("%q against %q is %q, expected %q", c.ours, c.theirs, found, c.expected)
		}
	}
}

func TestOnlyTheSameShortfallOfEtcdExcusesOurs(t *testing.T) {
	for repetition, expected := range map[string]verdict{"a:1": sharedRace, "ab:1": worse, "a:1 bc:1": worse, "stuck": worse} {
		if found := resultOf("b:1", "abc:1", repetition).verdict(); found != expected {
			t.Errorf("after %q, the verdict is %q, expected %q", repetition, found, expected)
		}
	}
}

func TestARunNeedsEnoughComparableSequences(t *testing.T) {
	good := resultOf("abc:1", "abc:1")
	for _, other := range []result{resultOf("", ""), resultOf("abc:1", "stuck"), resultOf("ab:1", "abc:1", "ab:1")} {
		if problems := judge([]result{good, good, other}); problems != nil {
			t.Errorf("two of three did not suffice: %q", problems)
		}
		if judge([]result{good, other}) == nil {
			t.Errorf("this counted as comparable: %s", other)
		}
	}
	if judge(nil) == nil {
		t.Error("an empty run passed")
	}
}

func TestOnlyASmallRunWithoutOtherProblemsGetsFurtherSeeds(t *testing.T) {
	for _, c := range []struct{ good, incomparable, worse, expected int }{
		{2, 1, 0, 0}, {3, 2, 0, 1}, {0, 4, 0, 8}, {0, 4, 1, 0}, {39, 20, 0, 1}, {0, 21, 0, 0}, {87, 45, 0, 0},
	} {
		results := slices.Concat(
			slices.Repeat([]result{resultOf("abc:1", "abc:1")}, c.good),
			slices.Repeat([]result{resultOf("", "")}, c.incomparable),
			slices.Repeat([]result{resultOf("", "abc:1")}, c.worse))
		if found := furtherSeeds(results); found != c.expected {
			t.Errorf("%+v: got %d", c, found)
		}
	}
}

func TestTheTableCountsEachDifference(t *testing.T) {
	r := resultOf("bc:1 sole:a", "a:12")
	var out strings.Builder
	printVerdicts(&out, []result{r, r})
	if found := out.String(); !strings.Contains(found, "| old-quorum-wins | 2 |\n| old-copy-waits | 0 |") {
		t.Error(found)
	}
}

func TestTheManualListsExactlyTheDifferences(t *testing.T) {
	page := string(step.Must(os.ReadFile("../../docs/reference/differences.md")))
	_, rest, _ := strings.Cut(page, "| Name | Situation | etcd | oxetcd |\n|---|---|---|---|\n")
	listed, _, _ := strings.Cut(rest, "\n\n")

	var rows []string
	for _, d := range differences {
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |", d.name, d.situation, d.etcd, d.oxetcd))
	}
	if !slices.Equal(strings.Split(listed, "\n"), rows) {
		t.Errorf("differences.md must have these rows:\n%s", strings.Join(rows, "\n"))
	}
}
