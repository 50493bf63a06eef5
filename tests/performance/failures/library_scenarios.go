// The combinations of libraries, credentials and failures.

package main

import (
	"fmt"
	"log"
	"os"
	"sync"
	"syscall"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// A scenario is what the libraries go through together, on one cluster.
type scenario struct {
	setting
	libraries []library
}

func runLibraries(servers []launcher.Server, scenarios []scenario) (problems []string) {
	if len(scenarios) == 0 {
		return []string{"the credentials jwt and certificate need the library go and the fault restart"}
	}
	// A busy disk would add faults of its own.
	step.Check(syscall.Mount("tmpfs", work, "tmpfs", 0, ""))
	step.Check(os.CopyFS(work, workerSources))

	var rows []libraryRow
	var excuses []excuse
	for _, s := range scenarios {
		measured, v := judge(func(attempt int) []libraryRow { return compare(s, servers, attempt) })
		rows = append(rows, measured...)
		problems = append(problems, v.problems...)
		excuses = append(excuses, v.excuses...)
	}

	printLibraryTable(launcher.Names(servers), rows)
	printExcuses(excuses)
	return problems
}

func combine(allCredentials []credentials, failures []failure, libraries []library) (scenarios []scenario) {
	for _, c := range allCredentials {
		for _, f := range failures {
			s := scenario{setting: setting{variants[0], c, f}}
			for _, l := range libraries {
				if !c.onlyGoRestarts || l.name == "go" && f.name == "restart" {
					s.libraries = append(s.libraries, l)
				}
			}
			if len(s.libraries) > 0 {
				scenarios = append(scenarios, s)
			}
		}
	}
	return scenarios
}

// compare runs a round on each server at once, so that a busy machine slows both alike. It returns
// a row for each library.
func compare(s scenario, servers []launcher.Server, attempt int) (rows []libraryRow) {
	results := make([]map[string]cell, len(servers))
	var running sync.WaitGroup
	for n, server := range servers {
		running.Go(func() {
			name := fmt.Sprintf("%s-%s-%s-%d", s.credentials.name, s.failure.name, server.Name, attempt)
			err := s.run(server, name, func(tb *testbed) { results[n] = s.measure(tb, name) })
			if err != nil {
				results[n] = map[string]cell{}
				for _, l := range s.libraries {
					results[n][l.name] = cell{broken: err.Error()}
				}
			}
		})
	}
	running.Wait()

	for _, l := range s.libraries {
		cells := map[string]cell{}
		r := libraryRow{l, s.credentials, s.failure, []map[string]cell{cells}}
		for n, server := range servers {
			cells[server.Name] = results[n][l.name]
			log.Printf("%s on %s: %v", r, server.Name, cells[server.Name])
		}
		rows = append(rows, r)
	}
	return rows
}
