// Command large measures operations on a store that is far larger than the memory, and prints a Markdown table.
//
//	large -oxetcd PATH [-etcd PATH] [-only SERVER] [-size GB] [-steps a,b] [-full] [-dir DIR] [-keep] [-targets=false]
//
// It exits with 1 if oxetcd fails a step or misses a target.
// It needs root, ip, cgroups, losetup, mkfs.ext4 and fstrim. `docs/internals/benchmarks.md` describes the method.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"oxetcd/tests/launcher"
)

const allSteps = "restart,gets,list,snapshot,compaction,defrag,join,backup,restore,takeover,renewal"

var (
	oxetcd      = flag.String("oxetcd", "", "the oxetcd `binary`, which also makes etcd's store")
	etcd        = flag.String("etcd", "", "the `binary` of etcd 3.7; the takeover and the renewal need it too")
	only        = flag.String("only", "", "measure only this `server`, oxetcd or etcd")
	size        = flag.Float64("size", 30, "the store's dbSize in `GB`, of which half is history")
	memory      = flag.Float64("memory", 4, "the memory limit of each process in `GiB`")
	speed       = flag.Float64("speed", 250, "the limit of each disk in `MB/s`")
	readAhead   = flag.Int("read-ahead", 512, "the read-ahead of each disk in `KiB`")
	dir         = flag.String("dir", "/var/tmp/oxetcd-large", "the `directory` for the disks and the server logs")
	steps       = flag.String("steps", allSteps, "the `list` of steps to measure")
	full        = flag.Bool("full", false, "run every step but defrag before the compaction, which needs more space")
	targets     = flag.Bool("targets", true, "judge oxetcd's times, which a small store or a shared machine cannot meet")
	keep        = flag.Bool("keep", false, "keep oxetcd's store in -dir, where the next run finds it")
	etcdLimit   = flag.Duration("etcd-limit", 3*time.Minute, "the time limit of each of etcd's steps")
	oxetcdLimit = flag.Duration("oxetcd-limit", 20*time.Minute, "the time limit of each of oxetcd's steps")
)

func main() {
	log.SetFlags(log.Ltime)
	flag.Parse()
	launcher.IsolateNetwork()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // A closed pipe must not prevent the cleanup.
	if err := try(validate); err != nil {
		log.Print(err)
		os.Exit(2)
	}
	b, began := &bench{ctx: ctx, keys: int(*size * 1e9 / 2 / meanPod)}, time.Now()
	err := try(b.run)
	printTable(b.rows)
	var problems []string
	if err != nil {
		problems = append(problems, err.Error())
	}
	for _, r := range b.rows {
		if r.server == "oxetcd" && r.problem() != "" {
			problems = append(problems, r.step+": "+r.problem())
		}
	}
	summary := fmt.Sprintf("%d rows in %.0f s, with at most %.2f GB of disk space",
		len(b.rows), time.Since(began).Seconds(), float64(b.peak.Load())/1e9)
	if len(problems) > 0 {
		log.Fatalf("problems:\n%s\nFAIL: %d problems in %s", strings.Join(problems, "\n"), len(problems), summary)
	}
	log.Print("PASS: ", summary)
}

func validate() {
	require(*oxetcd != "" && flag.NArg() == 0, "expected -oxetcd and no arguments other than flags; see -help")
	require(*only == "" || *only == "oxetcd" || *only == "etcd" && *etcd != "", "invalid -only: expected oxetcd, or etcd together with -etcd")
	require(*size >= 0.05 && *memory > 0 && *speed > 0, "expected a -size of at least 0.05, and a positive -memory and -speed")
	for name := range strings.SplitSeq(*steps, ",") {
		require(slices.Contains(strings.Split(allSteps, ","), name), "unknown step %q: expected some of %s", name, allSteps)
	}
	*dir = must(filepath.Abs(*dir))
	for _, binary := range []*string{oxetcd, etcd} {
		if *binary != "" {
			*binary = must(filepath.Abs(*binary))
			must(os.ReadFile(*binary)) // This also caches the file outside the members' cgroups.
		}
	}
}

// chosen reports whether any of the steps is to be measured for the server.
func chosen(server string, names ...string) bool {
	if *only != "" && *only != server || server == "etcd" && *etcd == "" {
		return false
	}
	return slices.ContainsFunc(strings.Split(*steps, ","), func(name string) bool { return slices.Contains(names, name) })
}
