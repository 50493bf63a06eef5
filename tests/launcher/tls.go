// Certificates for mutual TLS between clients and members, and among members.

package launcher

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"time"

	"oxetcd/tests/launcher/step"
)

// A KeyType is the algorithm of a CA's key, and of those that it issues.
type KeyType int

const (
	ECDSA KeyType = iota
	RSA
)

// A CA issues certificates that are valid for a year.
type CA struct {
	File        string
	certificate *x509.Certificate
	key         crypto.Signer
	keyType     KeyType
}

// NewCA writes the CA's certificate to stem.crt.
func NewCA(stem string) CA { return ECDSA.newCA(stem) }

func (k KeyType) newCA(stem string) CA {
	ca := CA{File: stem + ".crt", key: k.newKey(), keyType: k, certificate: &x509.Certificate{
		Subject:   pkix.Name{CommonName: filepath.Base(stem)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	ca.sign(ca.File, ca.certificate, ca.key)
	return ca
}

// Template describes a certificate for a server and client on loopback.
func (ca CA) Template(commonName string, dnsNames ...string) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, NotBefore: ca.certificate.NotBefore, NotAfter: ca.certificate.NotAfter,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: dnsNames,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
}

// Issue writes stem.crt and stem.key, and returns the settings of a client that uses them.
func (ca CA) Issue(stem string, template *x509.Certificate) *tls.Config {
	key := ca.keyType.newKey()
	ca.sign(stem+".crt", template, key)
	writePEM(stem+".key", "PRIVATE KEY", step.Must(x509.MarshalPKCS8PrivateKey(key)))

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(step.Must(os.ReadFile(ca.File)))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{step.Must(tls.LoadX509KeyPair(stem+".crt", stem+".key"))}}
}

func (ca CA) sign(path string, template *x509.Certificate, key crypto.Signer) {
	writePEM(path, "CERTIFICATE", step.Must(x509.CreateCertificate(rand.Reader, template, ca.certificate, key.Public(), ca.key)))
}

func (k KeyType) newKey() crypto.Signer {
	if k == RSA {
		return step.Must(rsa.GenerateKey(rand.Reader, 2048))
	}
	return step.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
}

func writePEM(path, kind string, der []byte) {
	step.Check(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
}

// Certify writes a CA and one certificate for everyone, as ca.crt, member.crt and member.key. It
// returns the members' flags and the clients' settings.
func Certify(dir, commonName string, dnsNames ...string) (flags []string, config *tls.Config) {
	return ECDSA.Certify(dir, commonName, dnsNames...)
}

// Certify is like the function of that name, with keys of this type.
func (k KeyType) Certify(dir, commonName string, dnsNames ...string) (flags []string, config *tls.Config) {
	ca := k.newCA(filepath.Join(dir, "ca"))
	stem := filepath.Join(dir, "member")
	return TLSFlags(ca.File, stem+".crt", stem+".key"), ca.Issue(stem, ca.Template(commonName, dnsNames...))
}
