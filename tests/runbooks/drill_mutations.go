// The mutations that turn a correct flag or certificate into a mistake.

package main

import (
	"crypto/x509"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"oxetcd/tests/launcher"
)

// settings are flags by name. An empty value means that the flag is not given.
type settings map[string]string

func (s settings) arguments() (arguments []string) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if s[name] != "" {
			arguments = append(arguments, "--"+name+"="+s[name])
		}
	}
	return arguments
}

func matches(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }

// An operator changes the value of any flag whose name matches `flags`. It also gets a neighbour's value.
type operator struct {
	name, flags string
	apply       func(own, neighbours string) string
}

const otherScheme = "with the other scheme"

var operators = []operator{
	{"dropped", ".", func(_, _ string) string { return "" }},
	{"misspelt", "name|dir|token|file", func(own, _ string) string { return own + "x" }},
	{"of another member", "name|urls|(cert|key)-file", func(_, neighbours string) string { return neighbours }},
	{"with a wrong port", "urls|cluster$", func(own, _ string) string { return wrongPort(own) }},
	{"with a wrong address", "urls|cluster$", swap("127.0.0.1", "127.0.0.9")},
	{otherScheme, "urls|cluster$", swap("http:", "https:")},
	{"with the other value", "state", swap("new", "existing")},
	{"of another CA", "ca-file", swap("/ca.crt", "/other-ca.crt")},
	{"without its first entry", "cluster$", func(own, _ string) string { return own[strings.Index(own, ",")+1:] }},
}

func swap(one, other string) func(_, _ string) string {
	return func(own, _ string) string { return strings.NewReplacer(one, other, other, one).Replace(own) }
}

// wrongPort changes the first port to one that launcher.NewPort does not reach in a drill.
func wrongPort(urls string) string { return strings.Replace(urls, ":10", ":19", 1) }

// mutate returns the flags that a host really gets, and a pattern for texts that name the mistake.
func (d *drill) mutate(h *host, correct settings) (mutated settings, named string) {
	neighbour := d.host("a")
	if h == neighbour {
		neighbour = d.host("b")
	}
	mutated = maps.Clone(correct)
	mutated[d.flag] = d.operator.apply(correct[d.flag], d.correct[neighbour][d.flag])

	named = "--" + d.flag + "($|[^-a-z])"
	if d.operator.name == "misspelt" {
		named += `|\.(crt|key)x`
	}
	return mutated, named
}

// A flaw spoils a certificate. Only the specific error names it, and not advice to check certificates.
type flaw struct {
	name, named string
	apply       func(*x509.Certificate)
}

const trustErrors = "unknown (certificate )?authority|UnknownCA|not trust"

const withoutAddresses = "without IP addresses"

var flaws = []flaw{
	{name: "of another CA", named: trustErrors},
	{"expired", "[eE]xpired", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }},
	{"not valid yet", "not yet valid|not valid yet", func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }},
	{withoutAddresses, "IP SANs", func(c *x509.Certificate) { c.IPAddresses = nil }},
	{"for another address", "is valid for", func(c *x509.Certificate) { c.IPAddresses[0] = []byte{127, 0, 0, 9} }},
	{"only for servers", "key usage", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }},
	{"only for clients", "key usage", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }},
}

// certify writes a host's certificates.
func (d *drill) certify(h *host, isFlawed bool) {
	for _, use := range []string{"server", "peer"} {
		ca, template := d.ca, d.ca.Template(h.member.Name)
		if isFlawed && use == d.certificate {
			if d.flaw.apply == nil {
				ca = launcher.NewCA(d.path("other-ca"))
			} else {
				d.flaw.apply(template)
			}
		}
		ca.Issue(certificateStem(h, use), template)
	}
}

func certificateStem(h *host, use string) string { return diskOf(h) + "-" + use }
