// The firewall rules behind Links. A member's peer port also serves as its group ID, and as the mark
// of the connections that it opens.

package fault

import (
	"fmt"
	"strings"
	"sync/atomic"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	onOpening   = "type filter hook output priority 0"
	onDeparture = "type route hook output priority 1"
	// Packets are dropped on arrival, because a sender would notice a drop on departure.
	onArrival = "type filter hook input priority 0"

	// This action also records the connection for Reset.
	drop = "add @harmed { tcp sport . tcp dport } counter drop"
)

var idsUsed atomic.Int64

// newID returns a number above those of the kernel's own routing tables.
func newID() string { return fmt.Sprint(1000 + idsUsed.Add(1)) }

// A chain has the rules of one fault. Its name includes its table.
type chain string

func (l *Links) newChain(hook string) chain {
	c := chain(l.table + " rules" + newID())
	step.Run("nft", fmt.Sprintf("add chain %s { %s; }", c, hook))
	return c
}

// add applies an action to the packets that meet one of the conditions.
func (c chain) add(action string, conditions []string) {
	var rules strings.Builder
	for _, condition := range conditions {
		fmt.Fprintln(&rules, "add rule", c, condition, action)
	}
	step.Run("nft", rules.String())
}

func (c chain) packets() int { return sum("packets", step.Run("nft", "list chain "+string(c))) }

func (c chain) remove() { step.Run("nft", fmt.Sprintf("flush chain %s; delete chain %[1]s", c)) }

// sent selects the packets from m to the peers, whichever side has opened the connection.
func sent(m *launcher.Member, peers []*launcher.Member) (conditions []string) {
	for _, peer := range peers {
		if peer != m {
			conditions = append(conditions,
				fmt.Sprintf("ct mark %d tcp dport %d", m.PeerPort, peer.PeerPort),
				fmt.Sprintf("ct mark %d tcp sport %d", peer.PeerPort, m.PeerPort))
		}
	}
	return conditions
}

func received(m *launcher.Member, peers []*launcher.Member) (conditions []string) {
	for _, peer := range peers {
		conditions = append(conditions, sent(peer, []*launcher.Member{m})...)
	}
	return conditions
}

func exchanged(m *launcher.Member, peers []*launcher.Member) []string {
	return append(sent(m, peers), received(m, peers)...)
}

func (l *Links) everywhere() (conditions []string) {
	for _, m := range l.members {
		conditions = append(conditions, sent(m, l.members)...)
	}
	return conditions
}
