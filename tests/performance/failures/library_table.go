// The tables of libraries and faults, and of what was excused.

package main

import (
	"fmt"
	"os"
	"strings"

	"oxetcd/tests/launcher"
)

func printLibraryTable(names []string, rows []libraryRow) {
	fmt.Printf("Each cell shows the totals of all measured rounds on %s. An asterisk marks harm that the library causes on any server.\n\n", launcher.SideBySide(names))
	table := launcher.NewTable(os.Stdout, launcher.Left("Credentials", "Fault", "Library"),
		launcher.Right("Rounds", "Successful writes", "Duplicate writes", "Missed events", "Ended watches", "Lost leases"))
	for _, r := range rows {
		column := func(value func(cell) int) string {
			var values []string
			for _, name := range names {
				values = append(values, fmt.Sprint(r.total(name, value)))
			}
			return launcher.SideBySide(values)
		}
		columns := []string{r.credentials.title, r.failure.title, r.library.title}
		columns = append(columns, column(func(cell) int { return 1 }), column(func(c cell) int { return c.succeeded }))
		for h := range harms {
			text := column(func(c cell) int {
				if h == watchesWithGaps {
					return c.missedEvents
				}
				return c.harm[h]
			})
			if r.allowance(h) != "" {
				text += ` \*`
			}
			columns = append(columns, text)
		}
		table.Row(columns...)
	}
}

func printExcuses(excuses []excuse) {
	fmt.Println()
	table := launcher.NewTable(os.Stdout, launcher.Left("Allowance"), launcher.Right("Excused"), launcher.Left("Where"))
	for _, name := range allowanceNames() {
		count := 0
		var subjects []string
		for _, e := range excuses {
			if e.allowance == name {
				count += e.count
				subjects = append(subjects, e.subject)
			}
		}
		table.Row("`"+name+"`", fmt.Sprint(count), strings.Join(subjects, "; "))
	}
}
