// Tests that the drills cover the members' conditions.

package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"oxetcd/tests/launcher/step"
)

func TestEveryKindOfConditionHasADrill(t *testing.T) {
	source := string(step.Must(os.ReadFile("../../crates/diagnostics/conditions/src/kinds.rs")))
	kinds := regexp.MustCompile(`(?m)^\s*([A-Z_0-9]+):\s*"([^"]+)",\s*(\w+),`).FindAllStringSubmatch(source, -1)
	if len(kinds) != len(conditionDrills)+len(undrilled) {
		t.Errorf("there are %d kinds, but %d drills and %d exceptions", len(kinds), len(conditionDrills), len(undrilled))
	}

	for _, kind := range kinds {
		hasDrill := slices.ContainsFunc(conditionDrills, func(c conditionDrill) bool {
			return c.kind == kind[1] && c.code == kind[2] && c.level == strings.ToLower(kind[3])
		})
		if hasDrill == (undrilled[kind[1]] != "") {
			t.Errorf("expected either a drill or a reason in `undrilled` for %s", strings.TrimSpace(kind[0]))
		}
	}
}

func TestTheStandardRunDrawsEveryConditionFromAnySeed(t *testing.T) {
	standard := uint64(len(parseDrillOptions(nil).seeds))
	for _, first := range []uint64{0, 1, 4, 5, 123, 20_000_000_003} {
		drawn := map[*conditionDrill]bool{}
		for n := range standard {
			drawn[drawIncident(first+n).condition] = true
		}
		if delete(drawn, nil); len(drawn) != len(conditionDrills) {
			t.Errorf("from seed %d, only %d of %d are drawn", first, len(drawn), len(conditionDrills))
		}
	}
}

func TestEachConditionIsFoundByItsText(t *testing.T) {
	for _, c := range conditionDrills {
		seed, err := findIncident(77, "condition "+c.code+", "+c.cause)
		if err != nil || drawIncident(seed).condition.kind != c.kind {
			t.Errorf("%s: got seed %d: %v", c.kind, seed, err)
		}
	}
}
