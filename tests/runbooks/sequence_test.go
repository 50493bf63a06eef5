// Tests of drawing, printing and parsing sequences.

package main

import (
	"reflect"
	"regexp"
	"testing"
)

func TestASequenceIsRepeatedByItsSeedAndByItsText(t *testing.T) {
	for seed := range uint64(300) {
		draw := []func(uint64) sequence{draw, drawFiles}[seed%2]
		q := draw(seed)
		parsed, err := parse(q.name, q.String())
		if err != nil || !reflect.DeepEqual(parsed, draw(seed)) {
			t.Fatalf("%s became %s: %v", q, parsed, err)
		}
	}
}

func TestAHundredSeedsUseEveryVerb(t *testing.T) {
	used := map[string]bool{}
	for seed := range uint64(100) {
		for _, a := range append(draw(seed).actions, drawFiles(seed).actions...) {
			used[a.verb] = true
		}
	}
	if len(used) != len(verbs) {
		t.Errorf("only these were drawn: %v", used)
	}
}

func TestAHundredSeedsStartMembersInEveryWay(t *testing.T) {
	drawn := ""
	for seed := range uint64(100) {
		drawn += draw(seed).String() + "\n"
	}
	for _, pattern := range []string{"machines;", "machines initial=dropped", "dropped.*resolves=ready",
		"ip.*resolves=ready", "dropped tls.*resolves=late", "dropped.* backup", "to=d via=d"} {
		if !regexp.MustCompile(pattern).MatchString(drawn) {
			t.Errorf("no sequence matches %q", pattern)
		}
	}
}

func TestMalformedSequencesAreRefused(t *testing.T) {
	for _, text := range []string{"", "found a;", "fund a", "found", "found ../a", "join b", "force ab", "write a keys=0", "wait a",
		"deploy abc", "start a resolves=never"} {
		if _, err := parse("", text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
