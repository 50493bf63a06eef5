// Command breadth measures the CPU time and the private memory of many features of oxetcd and etcd,
// each at the sizes N and 10N, and prints Markdown tables.
//
//	breadth -oxetcd PATH [-etcd PATH] [-etcd35 PATH] [-minio PATH] [-run REGEXP] [-raw FILE]
//
// It exits with 1 if a case fails, or if oxetcd exceeds a limit of limits.go. It needs root, ip and
// memory cgroups. etcdctl and etcdutl must be next to etcd, and mc next to minio.
package main

import (
	"flag"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"

	"oxetcd/tests/launcher"
)

var (
	etcd35    = flag.String("etcd35", "", "the `binary` of etcd 3.5, for the v2 API")
	minio     = flag.String("minio", "", "the `binary` of MinIO")
	scale     = flag.Float64("scale", 1, "the `factor` by which every N is multiplied")
	repeat    = flag.Int("repeat", 1, "the `factor` by which the number of calls is multiplied")
	onlyLarge = flag.Bool("large", false, "measure only 10N")
	attempts  = flag.Int("attempts", 1, "the `count` of measurements of a case above its limit, whose median decides")
	profiles  = flag.String("perf", "", "a `directory` for a profile of each case of oxetcd")
	rawFile   = flag.String("raw", "", "a `file` of readings, which this run adds to or replaces; the tables show all")
	selected  = regexp.MustCompile("")
)

func main() {
	log.SetFlags(0)
	flag.TextVar(selected, "run", selected, "a `regexp` that selects cases by GROUP/CASE")
	flag.Func("inputs", "the `name` of the keys and values: "+strings.Join(inputNames(), ", "), chooseInputs)
	servers := launcher.ParseServers()
	if *scale <= 0 || *repeat < 1 || *attempts < 1 {
		log.Fatal("-scale, -repeat and -attempts must be positive")
	}

	journal, err := openJournal(*rawFile, setting())
	if err != nil {
		log.Fatalf("invalid -raw: %v", err)
	}
	if chosen := choose(groups, selected.MatchString); len(chosen) > 0 {
		requirePrograms(chosen, servers)
		measureAll(chosen, servers, launcher.Isolate(), journal)
	}
	if len(journal.readings) == 0 {
		log.Fatal("-run matches no case")
	}

	printTables(os.Stdout, journal.readings)
	if problems := judge(journal.readings); len(problems) > 0 {
		var lines []string
		for _, p := range problems {
			lines = append(lines, p.text)
		}
		log.Fatalf("\n%s\nFAIL: %d problems", strings.Join(lines, "\n"), len(problems))
	}
	log.Printf("\nPASS: %d rows", len(rowsOf(journal.readings)))
}

// requirePrograms ends the run before its first case if a later one could not start.
func requirePrograms(chosen []group, servers []launcher.Server) {
	for _, g := range chosen {
		if g.needsV2 && slices.Contains(launcher.Names(servers), theirs) && *etcd35 == "" {
			log.Fatalf("the group %s needs -etcd35", g.name)
		}
		if g.needsMinIO && *minio == "" {
			log.Fatalf("the group %s needs -minio", g.name)
		}
	}
}

// measureAll measures the groups, and then repeats the cases that exceed a limit.
func measureAll(chosen []group, servers []launcher.Server, dir string, journal *journal) {
	measureGroups(chosen, servers, dir, journal.add)

	var doubtful []string
	for _, p := range judge(journal.readings) {
		if selected.MatchString(p.costlyCase) {
			doubtful = append(doubtful, p.costlyCase)
			doubtful = append(doubtful, yardsticks[p.costlyCase]...)
		}
	}
	again := choose(groups, func(name string) bool { return slices.Contains(doubtful, name) })
	all := slices.Clone(journal.readings)
	for range *attempts - 1 {
		measureGroups(again, servers, dir, func(r reading) {
			all = append(all, r)
			journal.add(medianOf(all, r))
		})
	}
}
