// Tests that a drill fails unless its incident has struck.

package main

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// imitatedDrill has founders that count as started, but have no processes.
func imitatedDrill(t *testing.T, i incident) *drill {
	d := &drill{site: newSite(product{}, nil, t.TempDir(), t.TempDir()), incident: i, intended: founders, correct: map[*host]settings{}}
	d.ca = launcher.NewCA(d.path("ca"))
	for _, h := range d.all(founders) {
		h.member.Name = "infra-" + h.member.Name
		h.member.Data = filepath.Join(h.member.Data, "data")
		h.endSupervision = func() {}
	}
	d.configure(founders, "new", "first")
	return d
}

// expectMiss checks that the drill fails because the incident has not struck c.
func expectMiss(t *testing.T, d *drill, evidenceAt func(*host) string) {
	t.Helper()
	err := step.Try(func() { d.prove(evidenceAt) })
	if fmt.Sprint(err) != "the incident has not struck infra-c" ||
		!slices.Equal(d.failures(), []string{"nothing proves that the incident struck"}) {
		t.Errorf("%+v: got %v and %q", d.incident, err, d.failures())
	}
}

func expectStrike(t *testing.T, d *drill) {
	t.Helper()
	if err := step.Try(func() { d.prove(d.mistakeEvidence) }); err != nil || d.failures() != nil {
		t.Errorf("%+v: got %v and %q", d.incident, err, d.failures())
	}
}

func TestAFaultMustStrikeEveryVictim(t *testing.T) {
	d := imitatedDrill(t, incident{victims: "c"})
	expectMiss(t, d, d.faultEvidence)

	d.victims = founders
	expectMiss(t, d, func(h *host) string { return evidenceIf(h != d.host("c"), "struck") })
}

func TestAMistakeThatWasNotMadeFailsTheDrill(t *testing.T) {
	right := []string{"--name=infra-c"}
	wrong := []string{"--name=infra-cx"}
	const url = "http://127.0.0.1:10001"
	for _, c := range []struct {
		incident       incident
		missed, struck trace
	}{
		{incident{flag: "name"}, trace{}, trace{arguments: []string{"etcd"}}},
		{incident{flag: "name"}, trace{arguments: slices.Concat(wrong, right)}, trace{arguments: wrong}},
		{incident{flag: "name", inRestore: true}, trace{restoreArguments: right, wasRestoreRefused: true}, trace{restoreArguments: wrong}},
		{incident{skipped: eraseStep}, trace{}, trace{hadData: true}},
		{incident{skipped: eraseStep}, trace{hadData: true, restoreArguments: right},
			trace{hadData: true, restoreArguments: right, wasRestoreRefused: true}},
		{incident{skipped: copyStep}, trace{hadData: true}, trace{}},
		{incident{skipped: restoreStep}, trace{hadData: true}, trace{}},
		{incident{skipped: addStep}, trace{}, trace{listedURLs: []string{"other"}}},
		{incident{skipped: updateStep}, trace{listedURLs: []string{url}}, trace{listedURLs: []string{"other"}}},
		{incident{mistyped: addStep}, trace{listedURLs: []string{"other"}}, trace{listedURLs: []string{wrongPort(url)}}},
	} {
		c.incident.victims = "c"
		d := imitatedDrill(t, c.incident)
		h := d.host("c")
		h.member.CustomPeerURL = url

		h.trace = c.missed
		expectMiss(t, d, d.mistakeEvidence)
		h.trace = c.struck
		expectStrike(t, d)
	}
}

func TestAStartWasNotSkippedIfThePortListens(t *testing.T) {
	listener := step.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()

	d := imitatedDrill(t, incident{victims: "c", skipped: startStep})
	d.host("c").member.ClientPort = listener.Addr().(*net.TCPAddr).Port
	expectMiss(t, d, d.mistakeEvidence)
}

func TestACertificateMustHaveItsFlaw(t *testing.T) {
	for _, f := range flaws {
		for _, use := range []string{"peer", "server"} {
			d := imitatedDrill(t, incident{victims: "c", hasTLS: true, certificate: use, flaw: f})
			h := d.host("c")
			h.trace.arguments = d.correct[h].arguments()

			d.certify(h, false)
			expectMiss(t, d, d.mistakeEvidence)
			d.certify(h, true)
			expectStrike(t, d)
		}
	}
}

func TestEveryDrawnMutationChangesItsFlag(t *testing.T) {
	d := imitatedDrill(t, incident{hasTLS: true})
	for seed := range uint64(5000) {
		if d.incident = drawIncident(seed); d.flag == "" {
			continue
		}
		for _, h := range d.all(founders) {
			if mutated, _ := d.mutate(h, d.correct[h]); d.flagEvidence(h, mutated.arguments()) == "" {
				t.Fatalf("%s changes nothing on %s", d.incident, h.member.Name)
			}
		}
	}
}
