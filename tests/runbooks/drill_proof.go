// The proof that a drill's incident has struck. It never rests on the doctor or a metric.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"

	"oxetcd/tests/launcher/step"
)

// A trace is what was seen of a host during the procedure, whether or not a mistake was made there.
type trace struct {
	// The arguments of the latest server process. The host's mutex guards them.
	arguments []string
	// Whether the host had data when the operator last started it.
	hadData bool
	// The arguments and the result of the first restore.
	restoreArguments  []string
	wasRestoreRefused bool
	// The peer URLs that the cluster listed after the step that announces the host.
	listedURLs []string
}

func evidenceIf(holds bool, format string, args ...any) string {
	if !holds {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// prove ends the drill unless the incident has struck every victim. `evidenceAt` returns "" where it has not.
func (d *drill) prove(evidenceAt func(*host) string) {
	var all []string
	for _, h := range d.all(d.victims) {
		evidence := evidenceAt(h)
		step.Require(evidence != "", "the incident has not struck %s", h.member.Name)
		all = append(all, h.member.Name+": "+evidence)
	}
	d.Evidence = all
	d.journal.Printf("the incident has struck: %q", all)
}

func (d *drill) faultEvidence(h *host) string {
	f := d.injected[h]
	return evidenceIf(f != nil && f.Strikes() > 0, "%v", f)
}

// mistakeEvidence is the proof of all wrong flags, certificates and steps.
func (d *drill) mistakeEvidence(h *host) string {
	h.mutex.Lock()
	defer h.mutex.Unlock()

	switch {
	case d.inRestore:
		return d.restoreEvidence(h)
	case d.skipped == startStep:
		return evidenceIf(refusesConnections(h), "its port refuses connections")
	case !h.isSupervised():
		return ""
	case d.flag != "":
		return d.flagEvidence(h, h.trace.arguments)
	case d.certificate != "":
		return d.certificateEvidence(h.trace.arguments)
	}
	return d.stepEvidence(h)
}

func refusesConnections(h *host) bool {
	connection, err := net.Dial("tcp", h.member.Address())
	if err == nil {
		connection.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// flagValue returns the value that takes effect, which is the last.
func flagValue(arguments []string, name string) string {
	for _, argument := range slices.Backward(arguments) {
		if value, found := strings.CutPrefix(argument, "--"+name+"="); found {
			return value
		}
	}
	return ""
}

func (d *drill) flagEvidence(h *host, arguments []string) string {
	given := flagValue(arguments, d.flag)
	correct := d.correct[h][d.flag]
	return evidenceIf(arguments != nil && given != correct, "--%s was %q instead of %q", d.flag, given, correct)
}

func (d *drill) restoreEvidence(h *host) string {
	// After a refusal, the operator does not repeat the mistake on the remaining hosts.
	for _, victim := range d.all(d.victims) {
		if evidence := d.flagEvidence(victim, victim.trace.restoreArguments); evidence != "" && victim.trace.wasRestoreRefused {
			return "a restore was refused, in which " + evidence
		}
	}
	return d.flagEvidence(h, h.trace.restoreArguments)
}

// certificateEvidence returns why Go rejects the certificate that a command line names.
func (d *drill) certificateEvidence(arguments []string) string {
	prefix := ""
	if d.certificate == "peer" {
		prefix = "peer-"
	}
	pair := step.Must(tls.LoadX509KeyPair(flagValue(arguments, prefix+"cert-file"), flagValue(arguments, prefix+"key-file")))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(step.Must(os.ReadFile(d.ca.File)))

	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "127.0.0.1", KeyUsages: []x509.ExtKeyUsage{usage}})
		if err != nil && matches(d.flaw.named, err.Error()) {
			return err.Error()
		}
	}
	return ""
}

func (d *drill) stepEvidence(h *host) string {
	t := h.trace
	url := h.member.PeerURL()
	isUnlisted := t.listedURLs != nil && !slices.Contains(t.listedURLs, url)

	switch d.skipped {
	case eraseStep:
		wasRestored := t.restoreArguments != nil && !t.wasRestoreRefused
		return evidenceIf(t.hadData && !wasRestored, "it started with old data")
	case copyStep, restoreStep:
		return evidenceIf(!t.hadData, "it started without data")
	case addStep, updateStep:
		return evidenceIf(isUnlisted, "the cluster did not list %s", url)
	}
	return evidenceIf(isUnlisted && slices.Contains(t.listedURLs, wrongPort(url)), "the cluster listed %s", wrongPort(url))
}
