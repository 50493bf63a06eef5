// The valid and invalid values that the fields and extensions of a certificate are drawn from.

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	keyID            = "2.5.29.14"
	alternativeNames = "2.5.29.17"
	basicConstraints = "2.5.29.19"
	issuerKeyID      = "2.5.29.35"

	emailTag, dnsTag, uriTag, ipTag = 0x81, 0x82, 0x86, 0x87
)

var (
	localhost = element(dnsTag, "localhost")
	directory = element(0xa4, sequence(attribute("2.5.4.10", element(12, "o"))))
)

// set adds an extension, which is sometimes critical, repeated or damaged.
func (d *draft) set(c *certificate, id string, value der) {
	bytes := []byte(value)
	switch d.IntN(24) {
	case 0, 1:
		bytes[d.IntN(len(bytes))] ^= 1 << d.IntN(8)
	case 2:
		bytes = append(bytes, null...)
	}
	c.extensions[id] = extension{der(bytes), d.oneIn(3), d.oneIn(60)}
}

// These changes apply to any certificate.
var fields = []change{
	{"version", func(d *draft, c *certificate) {
		c.version = pick(d, "", element(0xa0, marshal(pick(d, -1, 0, 1, 1, 3))))
		if !d.oneIn(3) {
			clear(c.extensions)
		}
	}},
	{"serial number", func(d *draft, c *certificate) {
		long := strings.Repeat("\x01", 32)
		c.serial = element(2, pick(d, "\x00", "\x00\x80", long, "\x80\x01", "\x00\x01", ""))
	}},
	{"validity", func(d *draft, c *certificate) {
		// An offset that is applied wrongly moves these times across the present.
		near := time.Now().Add(time.Duration(pick(d, -3, 3)) * time.Hour)
		near = near.In(time.FixedZone("", pick(d, 0, 19800, -28800)))
		*pick(d, &c.notBefore, &c.notAfter) = pick(d,
			element(23, near.Format(pick(d, "060102150405Z0700", "0601021504Z0700"))),
			element(24, near.Format("20060102150405Z0700")),
			element(23, pick(d, "500101000000Z", "491231235959Z", "230229000000Z", "200101000060Z",
				"200101000000+0000", "200101000000+2400", "200101000000-0060", "200101000000")),
			element(24, pick(d, "00010101000000Z", "00000101000000Z", "99991231235959Z",
				"202001010000Z", "20200101000000.5Z", "19691301000000Z")))
	}},
	{"subject", func(d *draft, c *certificate) {
		value := element(pick(d, 12, 18, 19, 19, 20, 22, 26, 28, 30, 30),
			pick(d, "", "12", "*&", "a_", "a@", "ë", "\x00\xeb\x00\x00", "\xd8\x3d\xde\x00", "abc"))
		c.subject += attribute(pick(d, "2.5.4.3", "2.5.4.10", "1.2.840.113549.1.9.1"), value)
	}},
	{"optional fields", func(d *draft, c *certificate) {
		c.uniqueIDs = d.some(2, element(0x81, "\x00a"), element(0x82, "\x00b"))
		c.trailer = d.some(1, null)
	}},
	{"key", func(d *draft, c *certificate) { c.setKey(pick(d, otherKeys...)) }},
	{"key encoding", func(d *draft, c *certificate) {
		key := ecKey(elliptic.P256())
		point := string(must(key.Public().(*ecdsa.PublicKey).Bytes()))
		ec := func(curve, point string) der {
			return sequence(sequence(oid("1.2.840.10045.2.1"), oid(curve)), bits(point))
		}
		rsa := func(parameters, modulus der) der {
			numbers := sequence(modulus, marshal(rsaKey.E))
			return sequence(sequence(oid("1.2.840.113549.1.1.1"), parameters), bits(numbers))
		}
		const p256 = "1.2.840.10045.3.1.7"
		compressed := string(rune(2+point[64]&1)) + point[1:33]
		c.key, c.keyInfo = key, pick(d, ec(p256, compressed), ec(p256, point[:33]+point[1:33]),
			ec("1.3.132.0.10", point), sequence(sequence(oid("1.2.3")), bits(point)))
		if d.oneIn(3) {
			c.key, c.keyInfo = rsaKey, pick(d, rsa("", marshal(rsaKey.N)),
				rsa(null, element(2, string(rsaKey.N.Bytes()))),
				rsa(null, element(2, strings.Repeat("\x01", 1025))))
		}
	}},
	{"signature algorithm", func(d *draft, c *certificate) {
		if c.issuer != nil && !d.oneIn(4) {
			c.issuer.setKey(pick(d, otherKeys...))
		}
		c.hash = pick(d, crypto.SHA256, crypto.SHA384, crypto.SHA512,
			pick(d, crypto.SHA1, crypto.SHA224))
		c.salt, c.oddParameters = pick(d, 0, 0, c.hash.Size(), c.hash.Size(), 20), d.oneIn(2)
	}},
	{"wrong signature", func(_ *draft, c *certificate) { c.badSignature = true }},
	{"basic constraints", func(d *draft, c *certificate) {
		d.set(c, basicConstraints, sequence(pick(d, yes, yes, "", "\x01\x01\x00", "\x01\x01\x01")))
		if d.oneIn(4) {
			delete(c.extensions, basicConstraints)
		}
	}},
	{"path length", func(d *draft, c *certificate) {
		below := slices.Index(d.path, c) - 1
		length := pick(d, below, below, below-1, below-1, 256, 1<<63-1)
		d.set(c, basicConstraints, sequence(yes, marshal(length)))
	}},
	{"key usage", func(d *draft, c *certificate) {
		d.set(c, "2.5.29.15", element(3, pick(d, "\x02\x04", "\x07\x80", "\x05\x20", "\x00",
			"\x00\x00", "\x00\x04\x00\x00", "\x07\x00\x80", "\x06\x00\x40", "\x03\x04")))
	}},
	{"extended key usage", func(d *draft, c *certificate) {
		d.set(c, "2.5.29.37", sequence(d.some(3, oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2"),
			oid("2.5.29.37.0"), oid("1.3.6.1.4.1.311.10.3.3"), oid(d.unknownID()))))
	}},
	{"alternative names", func(d *draft, c *certificate) {
		name := d.name(pick(d, emailTag, dnsTag, uriTag, ipTag))
		d.set(c, alternativeNames, sequence(d.some(2, localhost, directory), name))
	}},
	{"host name", func(d *draft, _ *certificate) {
		name := element(dnsTag, pick(d, "*", "LOCALHOST", "localhost.", "*.localhost", "local*"))
		d.set(d.path[0], alternativeNames, sequence(pick(d, name, name, name, directory, "")))
	}},
	{"key identifiers", func(d *draft, c *certificate) {
		d.set(c, issuerKeyID, sequence(d.some(2, element(0x80, "a"), element(0x82, "\x01"))))
		if c.issuer != nil {
			d.set(c.issuer, keyID, element(4, pick(d, "a", "b", "")))
		}
	}},
	{"locations", func(d *draft, c *certificate) {
		name := pick(d, element(uriTag, "ldap:///CN=a b"), directory, "")
		if d.oneIn(2) {
			d.set(c, "1.3.6.1.5.5.7.1.1", sequence(sequence(oid("1.3.6.1.5.5.7.48.2"), name)))
		} else {
			point := element(pick(d, 0xa0, 0xa0, 0xa2), element(pick(d, 0xa0, 0xa0, 0xa1), name))
			d.set(c, "2.5.29.31", sequence(sequence(point)))
		}
	}},
	{"unknown extension", func(d *draft, c *certificate) { d.set(c, d.unknownID(), null) }},
}

func (d *draft) unknownID() string {
	long := "1.2" + strings.Repeat(".300", 30)
	return pick(d, "2.5.29.18", "2.5.29.19.1", "1.2.2147483647", "1.2.2147483648", long)
}

func (d *draft) domain() string {
	if d.oneIn(6) {
		return pick(d, "", ".", "etcd.", "a..etcd", "a b.etcd", "ë.etcd", "10.0.0.1", "a_b.etcd")
	}
	return pick(d, "etcd", "etcd", "a.etcd", "A.Etcd", "b.a.etcd", "*.etcd", "oxetcd")
}

func (d *draft) name(tag int) der {
	text := d.domain()
	switch tag {
	case emailTag:
		odd := pick(d, "U@", `"u"@`, `\u@`, `"u v"@`, "u v@", "u..v@", ".u@", "@", "", "u@v@")
		text = pick(d, "u@", odd) + text
	case uriTag:
		odd := pick(d, "urn:a:b", "a://[::1]", "a://[::1]:1", "://", "a://etcd:x", "a://etcd:1:2",
			"a://etcd/%zz", "a://etcd/%e9", "a://%e9", "//etcd", "a://:1")
		text = pick(d, "spiffe://"+text+"/a", "https://u@"+text+":1", odd)
	case ipTag:
		address := pick(d, "10.0.0.1", "10.128.0.1", "127.0.0.1", "fd00::1", "::ffff:10.0.0.1")
		text = string(netip.MustParseAddr(address).AsSlice()) + when(d.oneIn(20), "\x00")
	}
	return element(tag, text)
}

func (d *draft) subtrees(tag int) (all der) {
	// Go can overlook one of several networks if its address has bits outside its mask, which
	// damage could cause. So a list has at most one network of each family.
	families := [][]string{{"10.0.0.0/8", "10.0.0.0/9", "10.0.0.9/24", "0.0.0.0/0"},
		{"fd00::/8", "::/0", "::ffff:10.0.0.0/104"}}
	for _, family := range d.Perm(2)[:1+d.IntN(2)] {
		name := element(tag, when(d.oneIn(4), "."), d.domain())
		if tag == ipTag {
			network := netip.MustParsePrefix(pick(d, families[family]...))
			mask := net.CIDRMask(network.Bits(), network.Addr().BitLen())
			name = element(tag, string(network.Addr().AsSlice()), string(mask))
		} else if tag == emailTag && d.oneIn(2) {
			name = d.name(tag)
		}
		all += sequence(name, when(d.oneIn(20), element(0x81, "\x01")))
	}
	return all + when(d.oneIn(10), sequence(directory))
}

func constrainNames(d *draft, c *certificate) {
	tag := pick(d, emailTag, dnsTag, dnsTag, uriTag, ipTag)
	permitted := element(0xa0, d.subtrees(tag), when(tag == dnsTag, sequence(localhost)))
	excluded := element(0xa1, d.subtrees(tag))
	odd := pick(d, permitted+excluded, element(0xa0, sequence(directory)), element(0xa0),
		element(0xa0)+excluded)
	d.set(c, "2.5.29.30", sequence(pick(d, permitted, permitted, excluded, excluded, odd)))
	names := localhost + d.name(tag) + when(d.oneIn(5), d.name(pick(d, emailTag, dnsTag, uriTag)))
	named := pick(d, d.path[0], d.path[0], d.anyCA())
	named.extensions[alternativeNames] = extension{value: sequence(names)}
}

// statePolicies gives policies to the whole path, and lets `c` or the leaf demand them.
func statePolicies(d *draft, c *certificate) {
	every, one, two := oid("2.5.29.32.0"), oid("1.2.3"), oid("2.25.1099511627776")
	count := func(tag int) der {
		return element(tag, pick(d, "\x00", "\x00", "\x00", "\x01", "\x02", "\xff"))
	}
	demanding := pick(d, c, c, d.path[0])
	for _, c := range d.path {
		if !d.oneIn(10) {
			first := pick(d, every, every, one, one, two)
			stated := sequence(first) + when(d.oneIn(8), sequence(two))
			c.extensions["2.5.29.32"] = extension{value: sequence(stated), critical: d.oneIn(3)}
		}
		if c == demanding {
			d.set(c, "2.5.29.36", sequence(count(0x80), d.some(1, count(0x81))))
		}
		if d.oneIn(4) {
			from, to := pick(d, one, one, one, two, every), pick(d, two, two, two, one, every)
			d.set(c, "2.5.29.33", sequence(sequence(from, to)))
		}
		if d.oneIn(5) {
			d.set(c, "2.5.29.54", count(2))
		}
		if c.issuer != nil && d.oneIn(10) {
			c.subject = c.issuer.subject
		}
	}
}
