// Encodes and signs certificates, including those that crypto/x509 would refuse to create.

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/asn1"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A der is a series of encoded elements.
type der = string

const (
	null = "\x05\x00"
	yes  = "\x01\x01\xff"
)

func element(tag int, contents ...der) der {
	bytes := []byte(strings.Join(contents, ""))
	return marshal(asn1.RawValue{
		Class: tag >> 6, IsCompound: tag&0x20 != 0, Tag: tag & 0x1f, Bytes: bytes,
	})
}

func marshal(value any) der        { return der(must(asn1.Marshal(value))) }
func sequence(contents ...der) der { return element(0x30, contents...) }
func bits(bytes string) der        { return element(3, "\x00", bytes) }

func oid(text string) der {
	var id asn1.ObjectIdentifier
	for number := range strings.SplitSeq(text, ".") {
		id = append(id, must(strconv.Atoi(number)))
	}
	return marshal(id)
}

// attribute returns one part of a distinguished name.
func attribute(id string, value der) der { return element(0x31, sequence(oid(id), value)) }

type extension struct {
	value              der
	critical, repeated bool
}

type certificate struct {
	// The issuer is nil for a self-signed certificate.
	issuer                                        *certificate
	key                                           crypto.Signer
	version, serial, notBefore, notAfter, subject der
	keyInfo, uniqueIDs, trailer                   der
	extensions                                    map[string]extension
	hash                                          crypto.Hash
	// The salt length of RSA-PSS, or 0 for PKCS #1.
	salt int
	// Whether the algorithm has NULL parameters where they are usually absent, and the reverse.
	oddParameters bool
	badSignature  bool
}

func (c *certificate) clone() *certificate {
	twin := *c
	twin.extensions = maps.Clone(c.extensions)
	return &twin
}

func (c *certificate) algorithm(signer crypto.Signer) (der, crypto.SignerOpts) {
	present, absent := null, ""
	if c.oddParameters {
		present, absent = absent, present
	}
	ids := map[crypto.Hash]struct{ ecdsa, rsa, hash string }{
		crypto.SHA1:   {"1", "5", "1.3.14.3.2.26"},
		crypto.SHA224: {"3.1", "14", "2.16.840.1.101.3.4.2.4"},
		crypto.SHA256: {"3.2", "11", "2.16.840.1.101.3.4.2.1"},
		crypto.SHA384: {"3.3", "12", "2.16.840.1.101.3.4.2.2"},
		crypto.SHA512: {"3.4", "13", "2.16.840.1.101.3.4.2.3"},
	}[c.hash]
	switch signer.(type) {
	case ed25519.PrivateKey:
		return sequence(oid("1.3.101.112"), absent), crypto.Hash(0)
	case *ecdsa.PrivateKey:
		return sequence(oid("1.2.840.10045.4."+ids.ecdsa), absent), c.hash
	}
	const pkcs1 = "1.2.840.113549.1.1."
	if c.salt == 0 {
		return sequence(oid(pkcs1+ids.rsa), present), c.hash
	}
	hash := sequence(oid(ids.hash), present)
	mask := sequence(oid(pkcs1+"8"), hash)
	parameters := sequence(element(0xa0, hash), element(0xa1, mask), element(0xa2, marshal(c.salt)))
	return sequence(oid(pkcs1+"10"), parameters), &rsa.PSSOptions{SaltLength: c.salt, Hash: c.hash}
}

func (c *certificate) encode() []byte {
	issuer := c.issuer
	if issuer == nil {
		issuer = c
	}
	var extensions der
	for _, id := range slices.Sorted(maps.Keys(c.extensions)) {
		e := c.extensions[id]
		encoded := sequence(oid(id), when(e.critical, yes), element(4, e.value))
		extensions += encoded + when(e.repeated, encoded)
	}
	algorithm, options := c.algorithm(issuer.key)
	signed := sequence(c.version, c.serial, algorithm, sequence(issuer.subject),
		sequence(c.notBefore, c.notAfter), sequence(c.subject), c.keyInfo, c.uniqueIDs,
		when(extensions != "", element(0xa3, sequence(extensions))), c.trailer)
	message := []byte(signed + when(c.badSignature, "x"))
	signature := must(crypto.SignMessage(issuer.key, rand.Reader, message, options))
	return []byte(sequence(signed, algorithm, bits(string(signature))))
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}
