// Whether a finding or a log names the cause of an incident, and under which allowances.

package main

import (
	"os"
	"slices"
	"strings"

	"oxetcd/tests/launcher/step"
)

// lastLines is how much of a log an operator is expected to read.
const lastLines = 12

// A cause is what has really gone wrong.
type cause struct {
	// named is a regular expression for the texts that identify it. Vaguer texts belong in `hints`.
	named string
	undo  func()
}

// cannotLogIn returns whether the doctor can examine no member, because a password needs a quorum.
func (d *drill) cannotLogIn() bool { return d.login == "password" && !d.hasQuorum() }

func (d *drill) namesVictim(f finding) (needed []allowance, found bool) {
	if d.victims == founders || slices.ContainsFunc(d.mentioned(f.Problem+f.Remedy), d.isVictim) {
		return nil, true
	}
	return []allowance{noLoginAllMembers}, d.cannotLogIn() && strings.Contains(f.Remedy, "the members'")
}

func (d *drill) namesCause(text string) (needed []allowance, found bool) {
	if d.cause == nil {
		return nil, false
	}
	if matches(d.cause.named, text) {
		return nil, true
	}

	for _, h := range hints {
		if h.applies(d.incident) && matches(h.pattern, text) {
			return []allowance{h.allowance}, true
		}
	}
	return nil, false
}

// logNamesCause reads the errors of the victims that have exited. The doctor must quote
// those of the others, if it can log in.
func (d *drill) logNamesCause() (needed []allowance, found bool) {
	for _, h := range d.all(d.victims) {
		needed, found := d.readLog(h)
		switch {
		case found && h.exits.Load() > 0:
			return needed, true
		case found && d.cannotLogIn():
			return append(needed, noLoginRunningLog), true
		}
	}
	return nil, false
}

func (d *drill) readLog(h *host) (needed []allowance, found bool) {
	// A host that was never started has no log.
	log, err := os.ReadFile(h.member.Log)
	step.Check(unless(err, os.ErrNotExist))
	// A record of the level "info" repeats the whole command line.
	isInfo := func(line string) bool { return strings.Contains(line, `"level":"info"`) }
	lines := slices.DeleteFunc(strings.Split(string(log), "\n"), isInfo)

	if needed, found = d.namesCause(strings.Join(lines[max(len(lines)-lastLines, 0):], "\n")); found {
		return needed, true
	}
	needed, found = d.namesCause(strings.Join(lines, "\n"))
	return append(needed, earlyLogLine), found
}
