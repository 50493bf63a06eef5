// Keeps the manual's list of allowances current.

package main

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

func TestManualListsAllowances(t *testing.T) {
	const path = "../../../docs/internals/testing.md"
	const header = "| Allowance | What it lets pass |\n|---|---|\n"
	table := header
	for _, known := range libraryHarms {
		table += fmt.Sprintf("| `%s` | %s |\n", known.name, known.rule)
	}
	for _, known := range comparisonRules {
		table += fmt.Sprintf("| `%s` | %s |\n", known.name, known.rule)
	}

	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	listed := regexp.MustCompile(regexp.QuoteMeta(header) + `(\|.*\n)*`)
	if count := len(listed.FindAll(page, -1)); count != 1 {
		t.Fatalf("%s has %d tables of allowances, but needs one", path, count)
	}

	if os.Getenv("UPDATE") == "1" {
		if err := os.WriteFile(path, listed.ReplaceAllLiteral(page, []byte(table)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(listed.Find(page)) != table {
		t.Fatalf("%s is out of date; run this test with UPDATE=1", path)
	}
}
