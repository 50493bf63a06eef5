// Command disks measures members with an aged store on simulated cloud volumes, and prints Markdown tables.
//
//	disks [-oxetcd PATH] [-etcd PATH] [-cases a,b] [-stores DIR] [-logs DIR]
//
// It exits with 1 if oxetcd fails a put, is not ready, or is clearly worse than etcd. It needs root, ip,
// mkfs.ext4, mkfs.xfs, FUSE and loop devices. The members inherit its environment. -help lists the
// other flags.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

var (
	objects  = flag.Int("objects", 40000, "the `count` of keys, and of the puts in an epoch")
	epochs   = flag.Int("epochs", 20, "the `count` of epochs by which a new store is aged")
	quiet    = flag.Duration("quiet", 15*time.Second, "how long puts are measured before an event")
	patience = flag.Duration("patience", 5*time.Minute, "the time limit of each event and each epoch")
	length   = flag.Duration("length", 10*time.Minute, "how long the stalls are measured")
	stores   = flag.String("stores", "", "a `directory` that keeps the aged data directories oxetcd and etcd for later runs")
	logs     = flag.String("logs", "", "a `directory` that keeps the server logs")

	serverFlags = map[string]*string{
		"oxetcd": flag.String("oxetcd-flags", "", "more `flags` for oxetcd, separated by spaces"),
		"etcd":   flag.String("etcd-flags", "", "more `flags` for etcd, separated by spaces"),
	}
)

func main() {
	log.SetFlags(0)
	chosen := launcher.Choice("cases", cases, func(c testCase) string { return c.name })
	flag.StringVar(&generator, "generator", "", "the oxetcd `binary` that sends the Kubernetes workload, if not that of -oxetcd")
	servers := launcher.ParseServers()
	if *objects < 100 || *epochs < 1 || *quiet <= 0 || *patience <= 0 || *length <= 0 {
		log.Fatal("-objects must be at least 100, and -epochs, -quiet, -patience and -length must be positive")
	}

	if servers[0].Name == "oxetcd" {
		generator = cmp.Or(generator, servers[0].Binary)
	}

	work := launcher.Isolate(os.Environ()...)
	for _, dir := range []*string{stores, logs} {
		*dir = cmp.Or(*dir, work)
		if err := os.MkdirAll(*dir, 0o755); err != nil {
			log.Fatal(err)
		}
	}
	dir := filepath.Join(work, "cluster")
	for _, s := range servers {
		if err := step.Try(func() { age(s, dir) }); err != nil {
			log.Fatalf("failed to age the store of %s: %v", s.Name, err)
		}
	}

	var problems []string
	for _, c := range *chosen {
		for _, problem := range c.compare(servers, dir) {
			problems = append(problems, c.name+": "+problem)
		}
	}

	if len(problems) > 0 {
		log.Fatalf("\n%s\nFAIL: %d problems", strings.Join(problems, "\n"), len(problems))
	}
	if tables.Rows == 0 {
		log.Fatal("these cases need -oxetcd or -generator")
	}
	log.Print("\nPASS")
}

// compare prints a row for each server.
func (c testCase) compare(servers []launcher.Server, dir string) (problems []string) {
	results := map[string]result{}
	for _, s := range servers {
		if c.backup && s.Name != "oxetcd" || c.usesGenerator && generator == "" {
			continue
		}
		if err := step.Try(func() { results[s.Name] = c.run(s, dir) }); err != nil {
			problems = append(problems, fmt.Sprintf("%s was not measured: %v", s.Name, err))
			continue
		}
		results[s.Name].print(c, s)
	}
	return append(problems, judge(results["oxetcd"], results["etcd"])...)
}
