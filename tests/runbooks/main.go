// Command runbooks follows sequences of etcd's runbooks on oxetcd and on etcd, and compares their endings.
//
//	runbooks -oxetcd PATH -etcd PATH -etcdutl PATH [-seed 0] [-seeds 60] [-replay SEQUENCE] [-parallel 4] [-logs DIR]
//
// It prints a Markdown table, and exits with 1 if oxetcd does worse or too few sequences were comparable.
// It needs root and ip. `docs/internals/testing.md` describes the method, and verbs.go lists the actions.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

func main() {
	log.SetFlags(0)
	etcdutl := flag.String("etcdutl", "", "the `binary` of etcd's restore tool")
	first := flag.Uint64("seed", 0, "the first seed")
	seeds := flag.Uint64("seeds", 60, "the number of sequences to draw, in addition to the fixed ones")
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
	work := launcher.Isolate()

	if sequences == nil {
		sequences = fixed()
		for n := range *seeds {
			sequences = append(sequences, draw(*first+n))
		}
	}
	c := comparison{oxetcd: product{servers[0].Binary, servers[0].Binary}, etcd: product{servers[1].Binary, *etcdutl},
		work: work, logs: cmp.Or(*logs, work)}
	results := make([]result, len(sequences))
	step.Parallel(*parallel, len(sequences), func(n int) {
		results[n] = c.compare(sequences[n])
		log.Print(results[n])
	})

	fmt.Println(table(results))
	if problems := judge(results); len(problems) > 0 {
		log.Fatalf("\n%s\nFAIL: %d problems", strings.Join(problems, "\n"), len(problems))
	}
	log.Printf("\nPASS: %d sequences", len(results))
}

type comparison struct {
	oxetcd, etcd product
	work, logs   string
}

func (c comparison) compare(q sequence) result {
	r := result{sequence: q}
	logs := filepath.Join(c.logs, q.name)
	onOxetcd := func() { r.ours = run(q, c.oxetcd, c.work, filepath.Join(logs, "oxetcd")) }
	onEtcd := func() {
		r.theirs = append(r.theirs, run(q, c.etcd, c.work, filepath.Join(logs, fmt.Sprint("etcd-", len(r.theirs)+1))))
	}

	both := []func(){onOxetcd, onEtcd}
	step.Parallel(len(both), len(both), func(n int) { both[n]() })
	for r.verdict() == worse && len(r.theirs) < etcdRunsMax {
		onEtcd()
	}

	if r.verdict() == equal {
		step.Check(os.RemoveAll(logs))
	}
	return r
}
