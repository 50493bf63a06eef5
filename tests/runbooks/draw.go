// The sequences: a few fixed ones, and those that a seed draws from the runbooks.

package main

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"oxetcd/tests/launcher/step"
)

// If the founder of this cluster is restored alone with the default token, it gets its former IDs.
const grown = "found a; write a; join b via=a; join c via=a; write abc; save a; "

// A single member restarts twice, and has time to upload its writes in between.
const restarted = "found a; write a; wait; stop a; start a; write a; wait; stop a; start a; write a"

type namedText struct{ name, text string }

func parseAll(texts []namedText) (sequences []sequence) {
	for _, t := range texts {
		sequences = append(sequences, step.Must(parse(t.name, t.text)))
	}
	return sequences
}

func fixed() []sequence {
	return parseAll([]namedText{
		{"growing-copy", "found abc; write abc; wait; guard abc; copy a to=s; force s; update a to=s via=s; " +
			"join t via=s; wait; join u via=s; wait; check abc; kill stu"},
		{"growing-copy-of-one", "found a; write a; wait; guard a; copy a to=s; start s; update a to=s via=s; " +
			"join t via=s; wait; join u via=s; wait; check a; kill stu"},
		{"restore-before-reset", grown + "lead b; write abc; kill a; restore a; start a; wait; wait; kill bc"},
		{"restore-without-initial-flags", "deploy pods initial=dropped tls; " + grown +
			"stop bc; start bc; lead b; write abc; kill a; restore a; start a; wait"},
		{"restore-beside-leftover", grown + "lead a; write abc; kill ab; restore a; start a listed=abc; wait"},
		{"return-after-restore", grown + "kill abc; restore a; start a; write a keys=50; start bc; wait; wait"},
		{"visit-after-restore", grown + "kill abc; restore a; start a; write a keys=50; start bc; wait; wait; kill bc"},
		{"name-awaits-pod", "deploy pods initial=dropped; found abc; lead a; write abc; stop c; " +
			"start c resolves=ready; write abc"},
		{"name-awaits-pod-with-ip", "deploy pods initial=ip backup; found abc; lead a; write abc; stop c; " +
			"start c resolves=ready; write abc"},
		{"late-name-with-tls", "deploy pods initial=dropped tls; found abc; write abc; stop abc; start abc; " +
			"lead a; write abc; stop c; start c resolves=late; write abc"},
		{"moved-member-updates-itself", "found abc; lead a; write abc; stop c; copy c to=d; start d listed=abd; " +
			"update c to=d via=d; write abd"},
		{"backup-without-initial-flags", "deploy pods initial=dropped backup; " + restarted},
		{"backup-at-new-ips", "deploy pods initial=ip backup; " + restarted},
	})
}

// A plan is a sequence that is being drawn. It assumes that every runbook has the intended result.
type plan struct {
	*rand.Rand
	// The deployer's choices have their own source, so they do not change the runbooks of a seed.
	deployer *rand.Rand
	hasPods  bool
	actions  []string
	// The hosts of the cluster, oldest first.
	members string
	// The token of the latest restore as an option, or nothing for the default.
	token string
	// Whether the result is uncertain, so that no runbook can follow.
	isOver bool
}

// Those with the most variants are listed twice.
var runbooks = []func(*plan){
	(*plan).restoreAll, (*plan).restoreInTurn, (*plan).restoreElsewhere, (*plan).restoreAlone, (*plan).restoreAlone,
	(*plan).forceNewCluster, (*plan).forceNewCluster, (*plan).cloneOne, (*plan).cloneOne, (*plan).cloneAll,
	(*plan).cloneFromSnapshot, (*plan).returnOldCopy, (*plan).returnFounder, (*plan).changeAddress,
	(*plan).shrinkAndGrow, (*plan).resetAndRejoin,
}

func draw(seed uint64) sequence {
	p := &plan{Rand: rand.New(rand.NewPCG(seed, 0)), deployer: rand.New(rand.NewPCG(seed, 1))}
	p.deploy()
	size := oneOf(p, 1, 3, 3, 3, 3, 3, 3, 5)
	p.members = production[:oneOf(p, 1, size)]
	p.add("found %s", p.members)
	p.write()
	p.growTo(size)
	p.maybeRollOut()

	for left := oneOf(p, 1, 2, 2, 3); left > 0 && !p.isOver; left-- {
		oneOf(p, runbooks...)(p)
		p.maybeRollOut()
	}
	return p.sequence(seed)
}

func (p *plan) sequence(seed uint64) sequence {
	return step.Must(parse(fmt.Sprint("seed-", seed), strings.Join(p.actions, ";")))
}

func drawMany(draw func(uint64) sequence, first, count uint64) (sequences []sequence) {
	for n := range count {
		sequences = append(sequences, draw(first+n))
	}
	return sequences
}

func oneOf[T any](source interface{ IntN(int) int }, choices ...T) T {
	return choices[source.IntN(len(choices))]
}

func (p *plan) maybe() bool { return p.IntN(2) == 0 }

func (p *plan) anyOf(hosts string) string { return oneOf(p, each(hosts)...) }

func (p *plan) spare(count int) string { return without(production, p.members)[:count] }

func (p *plan) add(format string, args ...any) {
	p.actions = append(p.actions, fmt.Sprintf(format, args...))
}

func (p *plan) deploy() {
	kind := oneOf(p.deployer, "machines", "machines", "machines initial=dropped",
		"pods", "pods initial=dropped", "pods initial=dropped", "pods initial=ip")
	p.hasPods = strings.HasPrefix(kind, "pods")
	p.add("deploy %s%s%s", kind, oneOf(p.deployer, "", " tls"), oneOf(p.deployer, "", " backup"))
}

// maybeRollOut restarts the members in turn, each when the previous one serves.
func (p *plan) maybeRollOut() {
	if p.isOver || p.deployer.IntN(2) == 0 {
		return
	}

	resolves := ""
	if p.hasPods {
		resolves = oneOf(p.deployer, " resolves=late", " resolves=ready")
	}
	for _, host := range each(p.members) {
		p.add("%s %s; start %s%s; write %s", oneOf(p.deployer, "stop", "kill"), host, host, resolves, p.members)
	}
}

// write varies the length of the Raft log, which decides what happens when two histories meet.
func (p *plan) write() { p.add("write %s%s", p.members, oneOf(p, "", "", " keys=20")) }

func (p *plan) halt(hosts string) { p.add("%s %s", oneOf(p, "stop", "kill"), hosts) }

func (p *plan) chooseLeader() {
	if len(p.members) > 1 {
		p.add("lead %s", p.anyOf(p.members))
	}
	p.write()
}

func (p *plan) join(host string) {
	p.add("join %s via=%s%s", host, p.anyOf(p.members), oneOf(p, "", " learner"))
	p.members += host
	p.write()
}

func (p *plan) growTo(size int) {
	for len(p.members) < size {
		p.join(p.spare(1))
	}
}

func (p *plan) remove(host string) {
	p.members = without(p.members, host)
	if len(p.members) > 1 && p.maybe() {
		p.halt(host)
		p.add("remove %s via=%s", host, p.anyOf(p.members))
	} else {
		via := p.anyOf(p.members)
		p.add("lead %s; remove %s via=%s", via, host, via)
		p.halt(host)
	}
	p.write()
}

// save adds a snapshot and later writes, and returns the options for its restore.
func (p *plan) save() string {
	p.add("save %s", p.anyOf(p.members))
	p.chooseLeader()
	p.token = oneOf(p, "", p.token, fmt.Sprint(" token=t", len(p.actions)))
	return p.token + oneOf(p, "", "", " bump")
}

// replace has `begin` start a new cluster on the given hosts, and draws what the old members do.
func (p *plan) replace(hosts string, begin func()) {
	old := p.members
	strays := without(old, hosts)
	if strays != "" {
		strays = oneOf(p, strays, strays, p.anyOf(strays), "")
	}
	returns := strays != "" && p.IntN(3) == 0

	if returns {
		p.halt(old)
	} else if strays != old {
		p.halt(without(old, strays))
	}
	begin()
	p.members = hosts
	if returns {
		p.write()
		p.add("start %s", strays)
	}

	if strays != "" {
		p.add("wait")
		// Two quorums that cannot share a cluster ID would both serve, which leaves nothing to compare.
		mayStay := 2*len(strays) <= len(old) || len(hosts) == 1 && p.token == ""
		if p.isOver = mayStay && p.maybe(); p.isOver {
			return
		}
		p.halt(strays)
	}
	p.write()
	p.growTo(oneOf(p, 1, 3))
}

func (p *plan) restoreAll() { p.restoreOn(p.members) }

func (p *plan) restoreElsewhere() { p.restoreOn(p.spare(3)) }

func (p *plan) restoreOn(hosts string) {
	options := p.save()
	p.replace(hosts, func() { p.add("restore %s%s; start %s", hosts, options, hosts) })
}

// restoreInTurn first waits out `nameLag`, during which oxetcd serves and etcd does not. A leader that
// stops cannot hand over to a member whose name is stale, and etcd's restored member exits under a
// leader that remembers its log.
func (p *plan) restoreInTurn() {
	p.add("wait; wait; wait")
	options := p.save()
	for _, host := range each(p.members) {
		p.halt(host)
		p.add("restore %s listed=%s%s; start %s; wait", host, p.members, options, host)
	}
	p.write()
}

func (p *plan) restoreAlone() {
	host := oneOf(p, p.members[:1], p.anyOf(p.members))
	listed := oneOf(p, "", " listed="+p.members)
	options := p.save()
	if others := without(p.members, host); others != "" && p.IntN(5) == 0 {
		// Kubespray takes its snapshot after the quorum is lost.
		p.halt(others)
		p.add("wait; save %s", host)
		p.members = host
	}
	p.replace(host, func() { p.add("restore %s%s; start %s%s", host, options, host, listed) })
}

func (p *plan) forceNewCluster() {
	host := p.anyOf(p.members)
	p.chooseLeader()
	p.replace(host, func() {
		p.add("force %s", host)
		if p.maybe() {
			p.add("stop %s; start %s", host, host)
		}
	})
}

func (p *plan) cloneOne() {
	source := p.anyOf(p.members)
	p.chooseLeader()
	p.add("guard %s; copy %s to=s", p.members, source)
	p.growClone(source)
}

// cloneAll first starts the clones as they are, so that they call the originals under the same IDs.
func (p *plan) cloneAll() {
	clones := staging[:len(p.members)]
	p.chooseLeader()
	p.add("guard %[1]s; copy %[1]s to=%[2]s; start %[2]s; wait; check %[1]s; kill %[2]s", p.members, clones)
	p.write()
	if p.maybe() {
		p.growClone(p.members[:1])
	}
}

// cloneFromSnapshot restores a staging cluster with production's token.
func (p *plan) cloneFromSnapshot() {
	p.add("guard %s; save %s; restore s%s; start s", p.members, p.anyOf(p.members), p.token)
	p.useStaging(staging[:oneOf(p, 1, 3)])
}

// growClone turns the copy on the first staging host into a cluster. On a laptop, it stays alone.
func (p *plan) growClone(source string) {
	if len(p.members) == 1 && p.maybe() {
		p.add("start s")
	} else {
		p.add("force s")
	}

	clones := staging[:oneOf(p, 1, 2, 3, 3)]
	if len(clones) > 1 {
		p.add("update %s to=s via=s", source)
	}
	p.useStaging(clones)
}

// useStaging grows the staging cluster to these hosts, and checks production beside it.
func (p *plan) useStaging(clones string) {
	for _, host := range each(clones[1:]) {
		p.add("join %s via=s%s", host, oneOf(p, "", " learner"))
	}

	p.add("write %s; wait; check %s; kill %s", clones, p.members, clones)
	p.write()
}

// returnOldCopy rolls back the volume of one member, or those of all.
func (p *plan) returnOldCopy() {
	hosts := oneOf(p, p.members, p.anyOf(p.members))
	p.add("keep %s", hosts)
	if hosts != p.members {
		p.growTo(oneOf(p, 3, 4))
		p.rollBackOne(hosts)
		return
	}

	p.write()
	p.halt(hosts)
	p.add("rollback %s; start %s", hosts, hosts)
	p.write()
}

// returnFounder brings back a copy from the time when the cluster had one member.
func (p *plan) returnFounder() {
	p.shrinkTo(1)
	founder := p.members
	p.add("keep %s", founder)
	p.growTo(3)
	p.rollBackOne(founder)
}

func (p *plan) rollBackOne(host string) {
	p.chooseLeader()
	p.halt(host)
	p.add("write %s; rollback %s; start %s%s; wait", without(p.members, host), host, host, oneOf(p, "", " listed="+p.members))
	if p.isOver = p.maybe(); !p.isOver {
		p.halt(host)
		p.members = without(p.members, host)
		p.add("remove %s via=%s", host, p.anyOf(p.members))
		p.join(host)
	}
}

func (p *plan) changeAddress() {
	for _, host := range each(oneOf(p, p.members, p.anyOf(p.members))) {
		target := p.spare(1)
		updatesFirst := p.maybe()
		if updatesFirst {
			p.add("update %s to=%s via=%s", host, target, host)
		}

		p.members = without(p.members, host) + target
		p.add("stop %[1]s; copy %[1]s to=%[2]s; start %[2]s listed=%[3]s", host, target, p.members)
		if !updatesFirst {
			// Talos sends the update through the member that has moved.
			p.add("update %s to=%s via=%s", host, target, oneOf(p.deployer, p.members[:1], target))
		}
		p.write()
	}
}

func (p *plan) shrinkTo(size int) {
	for len(p.members) > size {
		p.remove(p.anyOf(p.members))
	}
}

func (p *plan) shrinkAndGrow() {
	p.shrinkTo(1)
	if p.maybe() {
		p.halt(p.members)
		p.add("start %s", p.members)
	}
	p.growTo(3)
}

func (p *plan) resetAndRejoin() {
	p.growTo(3)
	host := p.anyOf(p.members)
	p.remove(host)
	p.join(host)
}
