// Tests of what a restore of the backup may do.

package main

import (
	"errors"
	"strings"
	"testing"

	"oxetcd/tests/launcher/step"
)

func TestOnlyForksAndMovesOfASingleMemberAreAmbiguous(t *testing.T) {
	for _, c := range []struct {
		text     string
		expected ambiguity
	}{
		{"deploy pods; found a; stop a; start a", unambiguous},
		{"deploy pods initial=dropped; found a; stop a; start a", unambiguous},
		{"deploy pods initial=ip; found a; stop a; start a", movedAlone},
		{"deploy pods initial=ip; found a; join b via=a; stop a; start a", unambiguous},
		{"found abc; stop a; copy a to=d", unambiguous},
		{"found ab; remove b via=a; stop a; copy a to=d", movedAlone},
		{"found abc; copy a to=s", cloned},
		{"found abc; keep a; rollback a", unambiguous},
		{"found abc; keep abc; rollback abc", rolledBack},
		{"found a; keep a; join b via=a; rollback a", rolledBack},
		{"found a; save a; restore a", restored},
		{"found abc; force a", forced},
	} {
		if found := step.Must(parse("", c.text)).ambiguity(); found != c.expected {
			t.Errorf("%q has the ambiguity %q, expected %q", c.text, found, c.expected)
		}
	}
}

func TestARestoreHasTheLatestStateOrOffersItForAReason(t *testing.T) {
	const asks = "error: it is ambiguous:\n  --timeline "
	for _, c := range []struct {
		response string
		allowed  ambiguity
		passes   bool
	}{
		{"new", unambiguous, true},
		{"new", cloned, true},
		{"old", cloned, false},
		{asks + "new\n  --timeline old", cloned, true},
		{asks + "new\n  --timeline old", unambiguous, false},
		{asks + "old\n  --timeline older", cloned, false},
		{"error: there is a gap:\n  --timeline new --index 1", cloned, false},
	} {
		r := judgeRestore("new", c.allowed, func(flags ...string) (string, error) {
			if flags != nil {
				return strings.TrimPrefix(flags[0], "--timeline="), nil
			}
			if strings.HasPrefix(c.response, "error") {
				return "", errors.New(c.response)
			}
			return c.response, nil
		})
		if (r.fault == nil) != c.passes {
			t.Errorf("%+v has the fault %v", c, r.fault)
		}
	}
}

func TestNothingExcusesAWrongRestore(t *testing.T) {
	listed := resultOf("bc:1 sole:a", "a:12")
	listed.ours.restoration.fault = errors.New("old")
	repeated := race(3, 3)
	repeated.repetitions[11].ours.restoration.fault = errors.New("old")

	for _, r := range []result{listed, repeated} {
		if problems := judge([]result{r}); len(problems) != 1 || !strings.HasSuffix(problems[0], ": old") {
			t.Errorf("%s has the problems %q", r, problems)
		}
	}
}
