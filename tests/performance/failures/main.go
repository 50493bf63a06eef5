// Command failures measures what etcd's Go client notices when a member fails, and prints a Markdown table.
//
//	failures [-oxetcd PATH] [-etcd PATH] [-events a,b] [-variants a,b] [-rounds N] [-logs DIR]
//
// It exits with 1 if oxetcd fails a request or recovers more slowly than etcd, or if a round cannot be measured.
// It needs root, ip, nft and Linux 5.19. `docs/internals/benchmarks.md` describes the method.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

func main() {
	log.SetFlags(0)
	rounds := flag.Int("rounds", 3, "the `number` of rounds for each event, variant and server")
	logs := flag.String("logs", "", "a `directory` in which to keep the server logs")
	chosenEvents := launcher.Choice("events", events, func(e event) string { return e.name })
	chosenVariants := launcher.Choice("variants", variants, func(v variant) string { return v.name })
	servers := launcher.ParseServers()
	if *rounds < 1 {
		log.Fatal("invalid -rounds: expected at least one")
	}
	work, began := launcher.Isolate(), time.Now()
	if *logs == "" {
		*logs = work
	}
	step.Check(os.MkdirAll(*logs, 0o755))

	var rows []row
	var running sync.WaitGroup
	for _, v := range *chosenVariants {
		for _, e := range *chosenEvents {
			r := row{v, e, map[string]results{}}
			for _, s := range servers {
				r.cells[s.Name] = make(results, *rounds)
			}
			rows = append(rows, r)
			for n := range *rounds {
				for _, s := range servers {
					name := fmt.Sprintf("%s-%s-%s-%d", v.name, e.name, s.Name, n+1)
					machine.Lock()
					c := newCluster(s, v, filepath.Join(work, name), filepath.Join(*logs, name))
					running.Go(func() {
						defer machine.Unlock()
						r.cells[s.Name][n] = round(c, e)
						log.Printf("[%.0f s] %s: %v", time.Since(began).Seconds(), name, r.cells[s.Name][n])
					})
				}
			}
		}
	}
	running.Wait()
	printTable(launcher.Names(servers), rows)
	if problems := judge(rows); len(problems) > 0 {
		log.Fatalf("\n%s\nFAIL: %d problems in %d rows", strings.Join(problems, "\n"), len(problems), len(rows))
	}
	log.Printf("\nPASS: %d rows in %.0f s", len(rows), time.Since(began).Seconds())
}
