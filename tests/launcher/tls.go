// Certificates for mutual TLS between clients and members, and among members.

package launcher

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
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

// Certify writes a CA and one certificate for everyone, as ca.crt, member.crt and member.key. It
// returns the members' flags and the clients' settings.
func Certify(dir, commonName string, dnsNames ...string) (flags []string, config *tls.Config) {
	write := func(name, kind string, der []byte) string {
		path := filepath.Join(dir, name)
		step.Check(os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ca"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		Subject: pkix.Name{CommonName: commonName}, NotBefore: from, NotAfter: until,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: dnsNames,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	caKey := step.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	key := step.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	caFile := write("ca.crt", "CERTIFICATE", step.Must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)))
	certFile := write("member.crt", "CERTIFICATE", step.Must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)))
	keyFile := write("member.key", "PRIVATE KEY", step.Must(x509.MarshalPKCS8PrivateKey(key)))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(step.Must(os.ReadFile(caFile)))
	return TLSFlags(caFile, certFile, keyFile), &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{step.Must(tls.LoadX509KeyPair(certFile, keyFile))}}
}
