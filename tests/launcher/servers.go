// The flags of a benchmark that compares oxetcd with etcd.

package launcher

import (
	"flag"
	"log"
	"os"
)

// A Server is a binary under the name "oxetcd" or "etcd".
type Server struct{ Name, Binary string }

// ParseServers adds the flags -oxetcd and -etcd, parses the command line, and returns the servers that it names.
// It exits unless there is at least one.
func ParseServers() (servers []Server) {
	oxetcd := flag.String("oxetcd", "", "the oxetcd `binary`")
	etcd := flag.String("etcd", "", "the `binary` of etcd 3.6 or later")
	flag.Parse()
	for _, s := range []Server{{"oxetcd", *oxetcd}, {"etcd", *etcd}} {
		if s.Binary == "" {
			continue
		}
		if _, err := os.Stat(s.Binary); err != nil {
			log.Fatalf("invalid -%s: %v", s.Name, err)
		}
		servers = append(servers, s)
	}
	if len(servers) == 0 || flag.NArg() > 0 {
		log.Print("expected -oxetcd, -etcd or both, and no other arguments")
		flag.Usage()
		os.Exit(2)
	}
	return servers
}

// Names returns the names of the servers, in their order.
func Names(servers []Server) (names []string) {
	for _, s := range servers {
		names = append(names, s.Name)
	}
	return names
}
