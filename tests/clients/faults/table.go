// The tables of libraries and faults, and of what was excused.

package main

import (
	"fmt"
	"strings"
)

func printTable(servers []server, rows []row) {
	var names []string
	for _, s := range servers {
		names = append(names, s.name)
	}
	fmt.Printf("Each cell shows the totals of all measured rounds on %s. An asterisk marks harm that the library causes on any server.\n\n", strings.Join(names, " / "))
	fmt.Println("| Credentials | Fault | Library | Rounds | Successful writes | Duplicate writes | Missed events | Ended watches | Lost leases |")
	fmt.Println("|---|---|---|--:|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		column := func(value func(cell) int) string {
			var values []string
			for _, name := range names {
				values = append(values, fmt.Sprint(r.total(name, value)))
			}
			return strings.Join(values, " / ")
		}
		columns := []string{r.credentials.title, r.fault.title, r.library.title}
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
		fmt.Println("|", strings.Join(columns, " | "), "|")
	}
}

func printExcuses(excuses []excuse) {
	fmt.Println("\n| Allowance | Excused | Where |\n|---|--:|---|")
	for _, name := range allowanceNames() {
		count := 0
		var subjects []string
		for _, e := range excuses {
			if e.allowance == name {
				count += e.count
				subjects = append(subjects, e.subject)
			}
		}
		fmt.Printf("| `%s` | %d | %s |\n", name, count, strings.Join(subjects, "; "))
	}
}
