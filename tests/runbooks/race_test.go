// Tests of the rule for races.

package main

import "testing"

// race repeats a lost sequence as the program does. Each server loses its first repetitions.
func race(ourLosses, theirLosses int) result {
	endings := map[bool]outcome{true: ending("ab:1"), false: ending("abc:1")}
	r := resultOf("ab:1", "abc:1")
	for n := 0; r.needsRepetition(12); n++ {
		r.repetitions = append(r.repetitions, pair{endings[n < ourLosses], endings[n < theirLosses]})
	}
	return r
}

func TestARaceFailsFromTheseRates(t *testing.T) {
	// The index is the number of etcd's losses in twelve repetitions.
	for theirs, least := range []int{0, 8, 9, 10, 11, 12, 12, 13, 13, 13, 13, 13, 13} {
		for ours := range 13 {
			expected := sharedRace
			if ours >= least {
				expected = worse
			}
			if found := race(ours, theirs).verdict(); found != expected {
				t.Errorf("%d losses against %d are %q, expected %q", ours, theirs, found, expected)
			}
		}
	}
}

func TestOnlyAClearFaultEndsTheRepetitionsEarly(t *testing.T) {
	for losses, expected := range map[[2]int]int{{12, 0}: 5, {0, 0}: 12, {0, 12}: 12, {12, 1}: 12} {
		if found := len(race(losses[0], losses[1]).repetitions); found != expected {
			t.Errorf("the losses %v took %d repetitions, expected %d", losses, found, expected)
		}
	}
}

func TestOnlyAShortfallIsRepeated(t *testing.T) {
	for _, r := range []result{resultOf("abc:1", "abc:1"), resultOf("abc:1", "ab:1"), resultOf("bc:1 sole:a", "a:12")} {
		if r.needsRepetition(12) {
			t.Errorf("this is repeated: %s", r)
		}
	}
}

func TestARaceDoesNotExcuseAnotherShortfallInARepetition(t *testing.T) {
	for text, expected := range map[string]verdict{"abc:2": worse, "a:1 bc:1": worse, "bc:1 sole:a": sharedRace} {
		r := race(3, 3)
		r.repetitions[11].ours = ending(text)
		if found := r.verdict(); found != expected {
			t.Errorf("after %q, the verdict is %q, expected %q", text, found, expected)
		}
	}
}
