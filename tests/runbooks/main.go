// Command runbooks follows sequences of etcd's runbooks on oxetcd and on etcd, and compares their endings.
//
//	runbooks [files] -oxetcd PATH -etcd PATH -etcdutl PATH [-seed 0] [-seeds 60] [-fixed NAMES]
//		[-replay SEQUENCE] [-repetitions 12] [-parallel 4] [-logs DIR]
//
// It prints Markdown tables, and exits with 1 if oxetcd does worse, a fault does not strike, or too few
// sequences were comparable. It needs root and ip. `docs/internals/testing.md` describes the method,
// and verbs.go lists the actions.
//
// `runbooks files` draws what operators do to a member's files, and lists the sequences that end differently.
// `runbooks drills` tests the doctor and the alerts instead, as drills.go describes.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) > 1 && os.Args[1] == "drills" {
		runDrills(os.Args[2:])
		return
	}

	fixed, draw := fixed, draw
	isAboutFiles := len(os.Args) > 1 && os.Args[1] == "files"
	arguments := os.Args
	if isAboutFiles {
		fixed, draw = fixedFiles, drawFiles
		os.Args = slices.Concat(arguments[:1], arguments[2:])
	}

	etcdutl := flag.String("etcdutl", "", "the `binary` of etcd's restore tool")
	first := flag.Uint64("seed", 0, "the first seed")
	seeds := flag.Uint64("seeds", 60, "the number of sequences to draw, in addition to the fixed ones")
	chosen := launcher.Choice("fixed", fixed(), func(q sequence) string { return q.name })
	repetitions := flag.Int("repetitions", 12, "how often both servers repeat a sequence on which oxetcd did worse")
	parallel := flag.Int("parallel", 4, "the number of sequences that run at a time")
	logs := flag.String("logs", "", "a `directory` for the logs of the sequences that are printed")
	var sequences []sequence
	flag.Func("replay", "a printed `sequence` to run instead, which may be given several times", func(text string) error {
		q, err := parse(fmt.Sprint("replay-", len(sequences)+1), text)
		sequences = append(sequences, q)
		return err
	})

	servers := launcher.ParseServers()
	if len(servers) < 2 || *parallel < 1 {
		log.Fatal("expected both -oxetcd and -etcd, and a positive -parallel")
	}
	if _, err := os.Stat(*etcdutl); err != nil {
		log.Fatalf("invalid -etcdutl: %v", err)
	}
	// Isolate runs the same command line again.
	os.Args = arguments
	work := launcher.Isolate()

	drawsSeeds := sequences == nil && *seeds > 0
	if sequences == nil {
		sequences = append(*chosen, drawMany(draw, *first, *seeds)...)
	}
	predecessor := step.Must(filepath.Abs(servers[1].Binary))
	c := comparison{
		oxetcd: product{etcd: servers[0].Binary, etcdutl: servers[0].Binary, predecessor: predecessor, isOxetcd: true},
		etcd:   product{etcd: servers[1].Binary, etcdutl: *etcdutl, predecessor: predecessor},
		zone:   serveNames(work), work: work, logs: cmp.Or(*logs, work), repetitions: *repetitions,
	}
	results := c.compareAll(sequences, *parallel)
	for next := *first + *seeds; drawsSeeds && furtherSeeds(results) > 0; {
		count := uint64(furtherSeeds(results))
		log.Printf("too few sequences were comparable, so the run continues up to seed %d", next+count-1)
		results = append(results, c.compareAll(drawMany(draw, next, count), *parallel)...)
		next += count
	}

	printVerdicts(os.Stdout, results)
	fmt.Println()
	if isAboutFiles {
		printDiffering(os.Stdout, results)
	} else {
		printRestores(os.Stdout, results)
	}
	fmt.Println()
	printAllowances(os.Stdout, sequenceAllowances, usedAllowances(results))
	if problems := judge(results); len(problems) > 0 {
		log.Fatalf("\n%s\nFAIL: %d problems", strings.Join(problems, "\n"), len(problems))
	}
	log.Printf("\nPASS: %d sequences", len(results))
}

type comparison struct {
	oxetcd, etcd product
	zone         *zone
	work, logs   string
	repetitions  int
}

func (c comparison) compareAll(sequences []sequence, parallel int) []result {
	results := make([]result, len(sequences))
	step.Parallel(parallel, len(sequences), func(n int) {
		results[n] = c.compare(sequences[n])
		log.Print(results[n])
	})
	return results
}

func (c comparison) compare(q sequence) result {
	logs := filepath.Join(c.logs, q.name)
	r := result{sequence: q, pair: c.runBoth(q, logs, 1)}
	for r.needsRepetition(c.repetitions) {
		r.repetitions = append(r.repetitions, c.runBoth(q, logs, len(r.repetitions)+2))
	}

	if r.verdict() == equal {
		step.Check(os.RemoveAll(logs))
	}
	return r
}

// runBoth runs the servers at the same time, so that the machine's load affects them alike.
func (c comparison) runBoth(q sequence, logs string, number int) (p pair) {
	both := []func(){
		func() { p.ours = run(q, c.oxetcd, c.zone, c.work, filepath.Join(logs, fmt.Sprint("oxetcd-", number))) },
		func() { p.theirs = run(q, c.etcd, c.zone, c.work, filepath.Join(logs, fmt.Sprint("etcd-", number))) },
	}
	step.Parallel(len(both), len(both), func(n int) { both[n]() })
	return p
}
