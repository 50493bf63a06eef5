// Draws chains: an ordinary one, with a few changes to its shape and to its certificates.

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A chain is what one side presents, and what the other side trusts. The seed determines everything
// but the bits of the keys and the current time.
type chain struct {
	seed      uint64
	changes   []string
	presented tls.Certificate
	trusted   [][]byte
	// Whether it depends on a key that oxetcd refuses on purpose.
	weak bool
}

func ecKey(curve elliptic.Curve) crypto.Signer {
	return must(ecdsa.GenerateKey(curve, cryptorand.Reader))
}

var (
	rsaKey    = must(rsa.GenerateKey(cryptorand.Reader, 2048))
	otherKeys = []crypto.Signer{rsaKey, rsaKey, ecKey(elliptic.P384()), ecKey(elliptic.P521()),
		ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	weakKeys = []crypto.Signer{
		must(rsa.GenerateKey(cryptorand.Reader, 1024)), ecKey(elliptic.P224()),
	}
)

type draft struct {
	*rand.Rand
	chain
	// The path leads from the leaf to the root.
	path, sent, roots []*certificate
	issued            int
}

func pick[T any](d *draft, choices ...T) T { return choices[d.IntN(len(choices))] }
func (d *draft) oneIn(n int) bool          { return d.IntN(n) == 0 }

// some returns up to `most` different choices in a random order.
func (d *draft) some(most int, choices ...der) (all der) {
	for _, at := range d.Perm(len(choices))[:d.IntN(most+1)] {
		all += choices[at]
	}
	return all
}

func (c *certificate) setKey(key crypto.Signer) {
	c.key, c.keyInfo = key, der(must(x509.MarshalPKIXPublicKey(key.Public())))
}

func inDays(days int) der { return marshal(time.Now().UTC().AddDate(0, 0, days)) }

// newCA returns a CA whose name no other chain uses, so that many chains can share a CA file.
func (d *draft) newCA(issuer *certificate) *certificate {
	d.issued++
	c := &certificate{
		issuer: issuer, version: element(0xa0, marshal(2)), serial: marshal(d.issued),
		notBefore: inDays(-9), notAfter: inDays(900), hash: crypto.SHA256,
		subject:    attribute("2.5.4.3", element(12, fmt.Sprint(d.seed, "-", d.issued))),
		extensions: map[string]extension{basicConstraints: {value: sequence(yes), critical: true}},
	}
	c.setKey(ecKey(elliptic.P256()))
	return c
}

func newDraft(seed uint64) *draft {
	d := &draft{Rand: rand.New(rand.NewPCG(seed, 0)), chain: chain{seed: seed}}
	d.path = []*certificate{d.newCA(nil)}
	for range 1 + pick(d, 0, 0, 1, 1, 1, 1, 2, 2, 3, 8) {
		d.path = slices.Insert(d.path, 0, d.newCA(d.path[0]))
	}
	d.path[0].extensions = map[string]extension{alternativeNames: {value: sequence(localhost)}}
	last := len(d.path) - 1
	d.sent, d.roots = slices.Clone(d.path[1:last]), slices.Clone(d.path[last:])
	return d
}

func draw(seed uint64) *chain {
	d := newDraft(seed)
	if d.oneIn(100) {
		d.weak = true
		// TLS has no signature scheme for a leaf with a P-224 key.
		at := d.IntN(len(d.path))
		d.path[at].setKey(weakKeys[min(at, d.IntN(2))])
		return d.finish()
	}
	for range pick(d, 1, 1, 1, 2, 2, 3) {
		switch d.IntN(10) {
		case 0, 1:
			d.apply(pick(d, shapes...), d.anyCA())
		case 2, 3:
			d.apply(change{"name constraints", constrainNames}, d.anyCA())
		case 4:
			d.apply(change{"policies", statePolicies}, d.anyCA())
		default:
			d.apply(pick(d, fields...), pick(d, d.path...))
		}
	}
	return d.finish()
}

func (d *draft) anyCA() *certificate { return pick(d, d.path[1:]...) }

type change struct {
	name  string
	apply func(*draft, *certificate)
}

func (d *draft) apply(change change, c *certificate) {
	at := slices.Index(d.path, c) + 1
	d.changes = append(d.changes, fmt.Sprintf("%s at %d of %d", change.name, at, len(d.path)))
	change.apply(d, c)
}

// beside puts a certificate at a random place in the list that holds `c`.
func (d *draft) beside(c, other *certificate) {
	list := &d.sent
	if slices.Contains(d.roots, c) {
		list = &d.roots
	}
	*list = slices.Insert(*list, d.IntN(len(*list)+1), other)
}

// These changes apply to a CA.
var shapes = []change{
	{"renewed", func(d *draft, c *certificate) {
		d.beside(c, c.clone())
		c.notAfter = inDays(-1)
	}},
	{"reissued", func(d *draft, c *certificate) {
		d.beside(c, c.clone())
		d.apply(pick(d, pick(d, fields...), change{"name constraints", constrainNames}), c)
	}},
	{"cross-signed", func(d *draft, c *certificate) {
		twin := c.clone()
		twin.issuer = d.newCA(nil)
		d.sent, d.roots = append(d.sent, twin), append(d.roots, twin.issuer)
		d.apply(pick(d, fields...), c)
	}},
	{"loop", func(d *draft, c *certificate) {
		twin := c.clone()
		twin.issuer = d.anyCA()
		d.sent = slices.Insert(d.sent, 0, twin)
	}},
	{"namesakes around the search limit", func(d *draft, _ *certificate) {
		if len(d.sent) > 50 {
			return
		}
		first, repeated := d.path[1], d.oneIn(4)
		for at := range 100 - len(d.path) + d.IntN(4) {
			other := d.newCA(nil)
			other.subject = first.subject
			if repeated && at > 0 {
				other = d.sent[0]
			}
			d.sent = slices.Insert(d.sent, 0, other)
		}
		if d.oneIn(3) {
			first.extensions[keyID] = extension{value: element(4, "a")}
			d.path[0].extensions[issuerKeyID] = extension{value: sequence(element(0x80, "a"))}
		}
	}},
	{"self-issued child", func(d *draft, c *certificate) {
		child := d.path[slices.Index(d.path, c)-1]
		child.subject = c.subject
		if d.oneIn(2) {
			child.setKey(c.key)
		}
	}},
	{"issuer in another string type", func(d *draft, c *certificate) {
		twin := c.clone()
		d.path[slices.Index(d.path, c)-1].issuer = twin
		c.subject += attribute("2.5.4.10", element(12, "o"))
		twin.subject += attribute("2.5.4.10", element(19, "o"))
	}},
	{"missing", func(d *draft, c *certificate) {
		isIt := func(other *certificate) bool { return other == c }
		d.sent = slices.DeleteFunc(d.sent, isIt)
		d.roots = append(slices.DeleteFunc(d.roots, isIt), d.newCA(nil))
	}},
	{"sent again and shuffled", func(d *draft, c *certificate) {
		d.sent = append(d.sent, c)
		d.Shuffle(len(d.sent), func(i, j int) { d.sent[i], d.sent[j] = d.sent[j], d.sent[i] })
	}},
	{"unrelated certificate", func(d *draft, c *certificate) {
		other := d.newCA(nil)
		other.setKey(pick(d, other.key, weakKeys[0], weakKeys[1]))
		d.apply(pick(d, fields...), other)
		other.salt = 0
		d.beside(c, other)
	}},
	{"trusted below the root", func(d *draft, c *certificate) {
		d.roots = []*certificate{pick(d, c, d.path[0])}
		d.apply(pick(d, fields...), d.roots[0])
	}},
}

func (d *draft) finish() *chain {
	// Signatures are random, and a certificate that occurs twice must have the same bytes.
	encoded := map[*certificate][]byte{}
	encode := func(list []*certificate) (all [][]byte) {
		for _, c := range list {
			if encoded[c] == nil {
				encoded[c] = c.encode()
			}
			all = append(all, encoded[c])
		}
		return all
	}
	d.presented.Certificate = encode(slices.Concat(d.path[:1], d.sent))
	d.presented.PrivateKey, d.trusted = d.path[0].key, encode(d.roots)
	return &d.chain
}
