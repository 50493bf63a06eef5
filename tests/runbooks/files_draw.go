// The sequences in which the operator handles files: a few fixed ones, and those that a seed draws.

package main

import (
	"fmt"
	"math/rand/v2"
)

const (
	prepared     = "write a; save a; write a; prepare a; "
	expectsSaved = "; expect a state=saved served; start a"
)

func fixedFiles() []sequence {
	return parseAll([]namedText{
		{"copy-of-db", "found a; write a; stop a; save a file; start a; write a; kill a; restore a" + expectsSaved},
		{"swap-before-stop", "found a by=etcd; " + prepared + "clear a parts=member by=mv; " +
			"place a parts=member from=restored by=mv; idle a seconds=3; stop a" + expectsSaved},
		{"copy-over-emptied", "found a; " + prepared + "stop a; clear a parts=snap,wal by=emptying; " +
			"place a parts=member from=restored by=cp" + expectsSaved},
		{"own-snapshots", "found abc; write abc; save a; prepare a; write abc; save b; prepare b; write abc; save c; " +
			"prepare c; write abc; kill abc; clear abc parts=all by=rm; place abc parts=all from=restored by=mv; " +
			"expect abc state=saved; start abc"},
	})
}

// A filePlan changes the files of some members once, and then starts these members.
type filePlan struct {
	plan
	victims   string
	hasWALDir bool
}

// Each returns the state that the operator wants. The one with the most variants is listed most often.
var fileRunbooks = []func(*filePlan) string{
	(*filePlan).replaceFiles, (*filePlan).replaceFiles, (*filePlan).replaceFiles, (*filePlan).replaceFiles,
	(*filePlan).replaceFiles, (*filePlan).loseFiles, (*filePlan).moveAndReturn, (*filePlan).copyDatabase,
}

func drawFiles(seed uint64) sequence {
	p := &filePlan{plan: plan{Rand: rand.New(rand.NewPCG(seed, 2))}}
	p.members = oneOf(p, "a", "a", "abc")
	p.victims = oneOf(p, p.members, p.members, p.anyOf(p.members))
	walDir := oneOf(p, "", "", "", " wal-dir")
	p.hasWALDir = walDir != ""

	p.add("deploy machines%s%s", walDir, oneOf(p, "", " snapshots"))
	p.add("found %s%s", p.members, oneOf(p, "", " by=etcd"))
	p.write()
	state := oneOf(p, fileRunbooks...)(p)
	// Two of three members keep their data.
	if p.victims != p.members {
		state = "latest"
	}
	p.add("expect %s state=%s; start %s", p.members, state, p.victims)
	return p.sequence(seed)
}

// parts also returns whether they are all of a member's data.
func (p *filePlan) parts() (parts string, isWhole bool) {
	if p.IntN(3) == 0 {
		return oneOf(p, "db", "db", "snap", "wal"), false
	}
	parts = oneOf(p, "snap,wal", "member", "member", "all")
	if p.hasWALDir && parts != "snap,wal" {
		if p.IntN(4) == 0 {
			return parts, false
		}
		parts += ",wal"
	}
	return parts, true
}

// haltAmong stops the victims before, between or after the steps, and may first let them run for a while.
func (p *filePlan) haltAmong(steps ...string) {
	early := oneOf(p, 0, len(steps), p.IntN(len(steps)+1))
	p.actions = append(p.actions, steps[:early]...)
	if early > 0 && p.IntN(3) > 0 {
		p.add("idle %s seconds=%d%s", p.members, oneOf(p, 2, 5), oneOf(p, "", " busy"))
	}
	p.halt(p.victims)
	p.actions = append(p.actions, steps[early:]...)
}

func (p *filePlan) clearing(parts, how string) string {
	return fmt.Sprintf("clear %s parts=%s by=%s", p.victims, parts, how)
}

func (p *filePlan) placing(parts, source, how string) string {
	return fmt.Sprintf("place %s parts=%s from=%s by=%s", p.victims, parts, source, how)
}

// replaceFiles uses a fresh restore, or an earlier copy of the member's own files.
func (p *filePlan) replaceFiles() (state string) {
	parts, isWhole := p.parts()
	source := oneOf(p, "restored", "restored", "kept")
	if source == "restored" {
		state = "saved"
		p.add("save %s; prepare %s%s", p.anyOf(p.members), p.victims, oneOf(p, "", " token=new"))
	} else {
		// Whoever returns only some of a member's own files wants to repair it.
		state = map[bool]string{true: "kept", false: "latest"}[isWhole]
		p.add("keep %s", p.victims)
	}
	p.write()

	switch how := oneOf(p, "mv", "mv", "rm", "emptying", "overwriting"); how {
	case "overwriting":
		p.haltAmong(p.placing(parts, source, "cp"))
	case "emptying":
		p.haltAmong(p.clearing(parts, how), p.placing(parts, source, "cp"))
	default:
		p.haltAmong(p.clearing(parts, how), p.placing(parts, source, oneOf(p, "mv", "cp")))
	}
	return state
}

func (p *filePlan) loseFiles() string {
	parts, isWhole := p.parts()
	p.haltAmong(p.clearing(parts, oneOf(p, "mv", "rm", "emptying")))
	if isWhole {
		return "empty"
	}
	return "latest"
}

// moveAndReturn stands for a change of the volume, or for a mistake that is undone.
func (p *filePlan) moveAndReturn() string {
	parts, _ := p.parts()
	p.haltAmong(p.clearing(parts, "mv"), p.placing(parts, "moved", oneOf(p, "mv", "cp")))
	return "latest"
}

// copyDatabase waits for a commit of the backend, unless the member is stopped gracefully.
func (p *filePlan) copyDatabase() string {
	p.victims = p.members
	p.add(oneOf(p, "wait; save %s file", "wait; kill %[1]s; save %[1]s file; start %[1]s",
		"stop %[1]s; save %[1]s file; start %[1]s"), p.anyOf(p.members))
	p.write()
	p.halt(p.members)
	p.add("restore %s", p.members)
	return "saved"
}
