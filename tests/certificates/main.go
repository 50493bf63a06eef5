// Compares the verdicts of oxetcd and etcd on seeded certificate chains, and fails if they differ.
// The verdicts of etcd depend on the Go release that built it; oxetcd follows etcd 3.7 on Go 1.26.
// It needs root and ip.
package main

import (
	"crypto/x509"
	"debug/buildinfo"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"oxetcd/tests/launcher"
)

var (
	etcd      = flag.String("etcd", "", "the absolute path of etcd 3.7")
	oxetcd    = flag.String("oxetcd", "", "the absolute path of oxetcd")
	firstSeed = flag.Uint64("seed", 0, "the seed of the first chain")
	count     = flag.Uint64("chains", 1000, "the number of chains")
	sample    = flag.Uint64("sample", 41, "test one chain in this many in roles that need a process each")
	scratch   string
)

const (
	caFile       = "CA file"
	client       = "client"
	incomingPeer = "incoming peer"
	outgoingPeer = "outgoing peer"
	etcdctl      = "server of etcdctl"
	ownFile      = "own certificate"

	// The names of all trusted CAs must fit into one handshake message.
	batchSize = 1000
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type trial struct {
	role  string
	chain *chain
}

type verdicts map[trial]string

// incoming presents chains to a member, and returns those whose CAs it loads.
func (v verdicts) incoming(p program, chains []*chain) []*chain {
	started := p.starts(ordinary, chains, func() {
		for _, c := range chains {
			v[trial{caFile, c}] = accepted
			v[trial{client, c}] = ask(c, clientPort)
			v[trial{incomingPeer, c}] = ask(c, peerPort)
		}
	})
	if started {
		return chains
	}
	if half := len(chains) / 2; half > 0 {
		return slices.Concat(v.incoming(p, chains[:half]), v.incoming(p, chains[half:]))
	}
	for _, c := range chains {
		for _, role := range []string{caFile, client, incomingPeer, outgoingPeer} {
			v[trial{role, c}] = noStart
		}
	}
	return nil
}

func judge(p program, chains []*chain) verdicts {
	if !p.starts(ordinary, nil, func() { check(request(ordinary, clientPort)) }) {
		panic(fmt.Sprint(p, " does not start with an ordinary chain"))
	}
	v := verdicts{}
	for batch := range slices.Chunk(chains, batchSize) {
		// CAs that will probably prevent the start are tried alone, which only saves time.
		var likely, loaded []*chain
		for _, c := range batch {
			if _, err := x509.ParseCertificates(slices.Concat(c.trusted...)); err == nil {
				likely = append(likely, c)
			} else {
				loaded = append(loaded, v.incoming(p, []*chain{c})...)
			}
		}
		loaded = append(loaded, v.incoming(p, likely)...)
		serve(loaded, func() *launcher.Process { return p.start(ordinary, loaded, mockPeers) },
			func(c *chain, verdict string) { v[trial{outgoingPeer, c}] = verdict })
	}
	for _, c := range chains {
		if c.seed%*sample == 0 && !c.weak {
			v[trial{ownFile, c}] = noStart
			p.starts(c, nil, func() { v[trial{ownFile, c}] = accepted })
		}
	}
	return v
}

// judgeEtcdctl expects of oxetcd's etcdctl what etcd does when it connects to a peer.
func judgeEtcdctl(chains []*chain, theirs, ours verdicts) {
	for _, c := range chains {
		if c.seed%*sample != 0 || ours[trial{caFile, c}] != accepted {
			continue
		}
		theirs[trial{etcdctl, c}] = theirs[trial{outgoingPeer, c}]
		ca := writePEM("ca.crt", "CERTIFICATE", c.trusted...)
		serve([]*chain{c}, func() *launcher.Process {
			ctl := &launcher.Process{Log: newLog()}
			check(ctl.Spawn(*oxetcd, "ctl", "--cacert="+ca, "--endpoints="+mockURL(0), "get", "a",
				"--dial-timeout=1m", "--command-timeout=1m"))
			return ctl
		}, func(c *chain, verdict string) { ours[trial{etcdctl, c}] = verdict })
	}
}

// report prints the differences and a table, and returns whether there are no differences.
func report(chains []*chain, theirs, ours verdicts) bool {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	defer table.Flush()
	fmt.Fprintln(table, "\tboth accept\tboth reject\tweak key refused\tonly etcd\tonly oxetcd\t")
	agree := true
	for _, role := range []string{caFile, client, incomingPeer, outgoingPeer, etcdctl, ownFile} {
		var both, neither, weak, onlyTheirs, onlyOurs int
		for _, c := range chains {
			their, our := theirs[trial{role, c}], ours[trial{role, c}]
			mustRefuse, isRight := c.weak && role != caFile, false
			switch {
			case their == "" && our == "":
				continue
			case their == accepted && our == accepted:
				both, isRight = both+1, !mustRefuse
			case their == accepted && mustRefuse:
				weak, isRight = weak+1, true
			case their == accepted:
				onlyTheirs++
			case our == accepted:
				onlyOurs++
			default:
				// Only these two alerts tell the other side more than that something is wrong.
				isTelling := their == "unknown certificate authority" || their == "expired certificate"
				neither, isRight = neither+1, their == our || !isTelling
			}
			if !isRight {
				agree = false
				fmt.Printf("seed %d (%s) as %s: etcd: %s; oxetcd: %s\n",
					c.seed, strings.Join(c.changes, ", "), role, their, our)
			}
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t\n", role, both, neither, weak, onlyTheirs, onlyOurs)
	}
	return agree
}

func main() {
	flag.Parse()
	launcher.IsolateNetwork()
	if *etcd == "" || *oxetcd == "" || *count == 0 || *sample == 0 {
		flag.Usage()
		os.Exit(2)
	}
	scratch = must(os.MkdirTemp("", "certificates"))
	fmt.Printf("etcd was built with %s. After a panic, see the log in %s.\n",
		must(buildinfo.ReadFile(*etcd)).GoVersion, scratch)
	var chains []*chain
	for number := range *count {
		chains = append(chains, draw(*firstSeed+number))
	}
	theirs, ours := judge(program{*etcd}, chains), judge(program{*oxetcd, "server"}, chains)
	judgeEtcdctl(chains, theirs, ours)
	check(os.RemoveAll(scratch))
	if !report(chains, theirs, ours) {
		fmt.Println("The verdicts differ. Repeat one chain with -seed SEED -chains 1 -sample 1.")
		os.Exit(1)
	}
}
