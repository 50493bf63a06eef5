// Command failures measures what clients notice when members fail, and prints Markdown tables.
//
//	failures [-oxetcd PATH] [-etcd PATH] [-faults a,b] [-logs DIR] [-variants a,b] [-rounds N]
//	failures [-oxetcd PATH] [-etcd PATH] [-faults a,b] [-logs DIR] -libraries a,b [-credentials a,b] [-peers DIR]
//
// The first form is the benchmark of `docs/internals/benchmarks.md`. The second counts the harm to
// applications that `docs/internals/testing.md` describes. Either exits with 1 if oxetcd fails the
// verdict of a table, if a fault does not strike, or if a round cannot be measured.
// It needs root, ip, nft, ss, tc, /dev/net/tun and Linux 5.19, or 6.15 to pass with packet loss.
package main

import (
	"cmp"
	"flag"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

var (
	rounds = flag.Int("rounds", 3, "the `number` of rounds for each event, variant and server")
	peers  = flag.String("peers", "target/peers", "the `directory` with the libraries of other languages")
	logs   = flag.String("logs", "", "a `directory` in which to keep the logs of members and workers")

	// work is the temporary directory.
	work string
)

func main() {
	log.SetFlags(0)
	if slices.Equal(os.Args[1:], []string{goWorkerArgument}) {
		goWorker()
		return
	}

	chosen := launcher.Choice("faults", failures, func(f failure) string { return f.name })
	chosenVariants := launcher.Choice("variants", variants, func(v variant) string { return v.name })
	chosenLibraries := launcher.Choice("libraries", libraries, func(l library) string { return l.name })
	chosenCredentials := launcher.Choice("credentials", allCredentials, func(c credentials) string { return c.name })
	servers := launcher.ParseServers()
	validate(*chosen)

	work = launcher.Isolate()
	*logs = cmp.Or(*logs, work)
	step.Check(os.MkdirAll(*logs, 0o755))

	began := time.Now()
	var problems []string
	if isSet("libraries") {
		problems = runLibraries(servers, combine(*chosenCredentials, libraryTable.among(*chosen), *chosenLibraries))
	} else {
		problems = runEvents(servers, *chosenVariants, eventTable.among(*chosen))
		problems = append(problems, runDegradations(servers, degradedTable.among(*chosen))...)
	}

	if len(problems) > 0 {
		log.Fatalf("\n%s\nFAIL: %d problems", strings.Join(problems, "\n"), len(problems))
	}
	log.Printf("\nPASS: no problems in %.0f s", time.Since(began).Seconds())
}

func validate(chosen []failure) {
	if *rounds < 1 {
		log.Fatal("invalid -rounds: expected at least one")
	}
	for _, f := range chosen {
		if isSet("faults") && isSet("libraries") != (f.table == libraryTable) {
			log.Fatalf("invalid -faults: %s belongs to another table, so add or remove -libraries", f.name)
		}
	}
}

func isSet(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}
