// Everything that a sequence or a drill lets pass, apart from the verdicts that have their own rows.

package main

import (
	"fmt"
	"io"
	"slices"

	"oxetcd/tests/launcher"
)

type allowance string

// The allowances of sequences.
const (
	// A kill finds that the member has exited by itself, after an action that can make it do so.
	exitedBeforeKill allowance = "exited-before-kill"
	// Nobody has asked for a delayed name, and no other member runs.
	nameWithoutPeers allowance = "name-without-peers"
)

var sequenceAllowances = []allowance{exitedBeforeKill, nameWithoutPeers}

// The allowances of drills, in addition to the hints.
const (
	// The incident has struck, but most puts succeed, so the doctor and the alerts may be quiet.
	harmlessIncident allowance = "harmless-incident"
	// The doctor cannot know a server that was never added, so that server's log may name the cause.
	unknownServer allowance = "unknown-server"
	// With a password and no quorum, the doctor may refer to all members instead of the victim.
	noLoginAllMembers allowance = "no-login-all-members"
	// With a password and no quorum, the doctor may refer to the log of a member that still runs.
	noLoginRunningLog allowance = "no-login-running-log"
	// A log names the cause, but not in its last lines.
	earlyLogLine allowance = "early-log-line"
	// An advised command is repeated after "unhealthy cluster", as the manual says.
	repeatedChange allowance = "repeated-change"
	// An advised command that only examines the cluster fails.
	failedInspection allowance = "failed-inspection"
)

// A hint is a text that does not name the cause of some incidents, but counts as if it did.
type hint struct {
	allowance allowance
	pattern   string
	applies   func(incident) bool
}

var hints = []hint{
	// The advice lists the faulty part among other things to check.
	{"general-disk-advice", "stalled|storage device", func(i incident) bool { return i.fault.delaysSyncs }},
	{"general-link-advice", "network|firewall|can reach", func(i incident) bool { return i.kind == "link" }},
	{"general-memory-advice", "kernel log", func(i incident) bool { return i.kind == "memory" }},
	// A login waits for the stalled disk, so the doctor reports only a timeout.
	{"login-waits-for-disk", "members' disks|for its disk",
		func(i incident) bool { return i.fault.delaysSyncs && i.login == "password" }},
	// The advice is to remove a member whose URL is wrong, and the operator corrects the URL instead.
	{"removal-for-wrong-url", "those URLs are wrong", func(i incident) bool { return i.mistyped == addStep }},

	// The text has the effect of a wrong flag, but not the flag's name.
	{"lost-directory", "data directory of this member was lost",
		func(i incident) bool { return hasWrongFlag("data-dir")(i) || i.skipped == copyStep }},
	{"other-scheme", "requires TLS|does not use TLS",
		func(i incident) bool { return hasWrongFlag("listen-client-urls")(i) && i.operator.name == otherScheme }},
	{"unlisted-name", "couldn't find local name", hasWrongFlag("name")},
	{"unequal-members", "member count is unequal|no match found for existing member", hasWrongFlag("initial-cluster")},
	{"failed-bind", "bind: ", hasWrongFlag("listen-peer-urls", "listen-client-urls")},
	{"broken-key-pair", "private key does not match|KeyFile and CertFile must both be present",
		hasWrongFlag("cert-file", "key-file", "peer-cert-file", "peer-key-file")},
	{"untrusted-peer", trustErrors, hasWrongFlag("peer-trusted-ca-file")},
}

func hasWrongFlag(names ...string) func(incident) bool {
	return func(i incident) bool { return !i.inRestore && slices.Contains(names, i.flag) }
}

func drillAllowances() []allowance {
	all := []allowance{harmlessIncident, unknownServer, noLoginAllMembers, noLoginRunningLog, earlyLogLine,
		repeatedChange, failedInspection}
	for _, h := range hints {
		all = append(all, h.allowance)
	}
	return all
}

// printAllowances counts the uses of each allowance, including those that have none.
func printAllowances(out io.Writer, all, used []allowance) {
	counts := map[allowance]int{}
	for _, a := range used {
		counts[a]++
	}

	table := launcher.NewTable(out, launcher.Left("Allowance"), launcher.Right("Uses"))
	for _, a := range all {
		table.Row(string(a), fmt.Sprint(counts[a]))
	}
}
