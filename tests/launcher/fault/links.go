// Faults of the links between members. They need nft, ip, ss and tc.

package fault

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// Links disturbs the traffic between some members, but not that of their clients or of other clusters.
type Links struct {
	in      *Injector
	members []*launcher.Member
	table   string
}

// Links must be called before the members start, and after their Launch has been set. Full packets
// have Ethernet's 1,500 bytes.
func (in *Injector) Links(members ...*launcher.Member) *Links {
	return in.LinksWithMTU(1500, members...)
}

// LinksWithMTU is like Links, with another size of full packets.
func (in *Injector) LinksWithMTU(mtu int, members ...*launcher.Member) *Links {
	l := &Links{in, members, "inet links" + newID()}
	step.Run("nft", fmt.Sprintf("add table %s; add set %[1]s harmed { type inet_service . inet_service; flags dynamic; }", l.table))
	in.atEnd(func() { step.Run("nft", "delete table "+l.table) })

	opening := l.newChain(onOpening)
	for _, m := range members {
		group := uint32(m.PeerPort)
		m.WrapLaunch(func(command *exec.Cmd, launch func(*exec.Cmd) error) error {
			command.SysProcAttr.Credential = &syscall.Credential{Gid: group}
			return launch(command)
		})
		opening.add(fmt.Sprint("ct mark set ", group), []string{fmt.Sprint("ct state new meta skgid ", group)})
	}
	const headers = 40
	opening.add(fmt.Sprint("tcp flags & syn == syn tcp option maxseg size set ", mtu-headers), l.everywhere())

	// The firewall must see each segment by itself, and know its connection even if it is late.
	step.Run("ip", "link", "set", "lo", "gso_max_segs", "1")
	launcher.SetNetwork("netfilter/nf_conntrack_tcp_be_liberal", "1")
	return l
}

// Cut drops all packets between m and the peers. No peers means all.
func (l *Links) Cut(m *launcher.Member, peers ...*launcher.Member) *Fault {
	return l.Lose(100, m, peers...)
}

// Lose drops a share of the packets between m and the peers, in both directions. No peers means all.
func (l *Links) Lose(percent int, m *launcher.Member, peers ...*launcher.Member) *Fault {
	if len(peers) == 0 {
		peers = l.members
	}
	return l.dropIf(byChance(percent), exchanged(m, peers), "packets dropped around "+m.Name)
}

// LoseEverywhere drops a share of the packets on every link.
func (l *Links) LoseEverywhere(percent int) *Fault {
	return l.dropIf(byChance(percent), l.everywhere(), "packets dropped")
}

// LimitPackets silently drops the larger packets from and to m.
func (l *Links) LimitPackets(bytes int, m *launcher.Member) *Fault {
	return l.dropIf(fmt.Sprint("meta length > ", bytes), exchanged(m, l.members), "large packets dropped around "+m.Name)
}

func byChance(percent int) string { return fmt.Sprint("numgen random mod 100 <= ", percent-1) }

func (l *Links) dropIf(test string, conditions []string, evidence string) *Fault {
	arrival := l.newChain(onArrival)
	arrival.add(test+" "+drop, conditions)
	return l.in.begin(evidence, arrival.packets, arrival.remove)
}

// shapeLoopback adds a queue that lets unclassified packets pass.
var shapeLoopback = sync.OnceFunc(func() { step.Run("tc", "qdisc", "add", "dev", "lo", "root", "handle", "1:", "htb") })

// LimitRate makes all that m sends to its peers share one link, which queues up to 200 ms.
func (l *Links) LimitRate(kilobits int, m *launcher.Member) *Fault {
	shapeLoopback()
	class := fmt.Sprintf("1:%x", m.PeerPort)
	step.Run("tc", "class", "add", "dev", "lo", "classid", class, "htb", "rate", fmt.Sprint(kilobits, "kbit"), "burst", "16k")
	step.Run("tc", "qdisc", "add", "dev", "lo", "parent", class, "bfifo", "limit", fmt.Sprint(kilobits*1000/8/5))
	departure := l.newChain(onDeparture)
	departure.add("meta priority set "+class, sent(m, l.members))

	excess := func() int {
		return sum("overlimits", step.Run("tc", "-s", "class", "show", "dev", "lo", "classid", class))
	}
	return l.in.begin("packets of "+m.Name+" above the rate", excess, func() {
		departure.remove()
		step.Run("tc", "class", "delete", "dev", "lo", "classid", class)
	})
}

var portPair = regexp.MustCompile(`(\d+) \. (\d+)`)

// Reset aborts both ends of the connections that have lost packets, so that TCP never repeats those.
func (l *Links) Reset() {
	var ends []string
	for _, ports := range portPair.FindAllStringSubmatch(step.Run("nft", "list set "+l.table+" harmed"), -1) {
		ends = append(ends, fmt.Sprintf("( sport = :%s and dport = :%s ) or ( sport = :%[2]s and dport = :%[1]s )", ports[1], ports[2]))
	}
	step.Require(len(ends) > 0, "%w: no connection has lost packets", ErrMissed)
	step.Run("nft", "flush set "+l.table+" harmed")

	filter := strings.Join(ends, " or ")
	step.Run("ss", "--tcp", "--numeric", "--kill", filter)
	left := step.Run("ss", "--tcp", "--numeric", "--no-header", "state", "established", filter)
	step.Require(left == "", "%w: these connections were not aborted, which needs CONFIG_INET_DIAG_DESTROY:\n%s", ErrMissed, left)
}
