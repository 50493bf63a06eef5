// The table of libraries and faults.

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
	fmt.Printf("Each cell shows %s. An asterisk marks harm that the library causes on any server.\n\n", strings.Join(names, " / "))
	fmt.Println("| Credentials | Fault | Library | Successful writes | Duplicate writes | Missed events | Ended watches | Lost leases |")
	fmt.Println("|---|---|---|--:|--:|--:|--:|--:|")
	for _, r := range rows {
		column := func(value func(cell) int) string {
			var values []string
			for _, name := range names {
				if c := r.cells[name]; c.broken != "" {
					values = append(values, "?")
				} else {
					values = append(values, fmt.Sprint(value(c)))
				}
			}
			return strings.Join(values, " / ")
		}
		columns := []string{r.credentials.title, r.fault.title, r.library.title, column(func(c cell) int { return c.succeeded })}
		for h := range harms {
			text := column(func(c cell) int {
				if h == watchesWithGaps {
					return c.missedEvents
				}
				return c.harm[h]
			})
			if r.libraryCauses(h) {
				text += ` \*`
			}
			columns = append(columns, text)
		}
		fmt.Println("|", strings.Join(columns, " | "), "|")
	}
}
