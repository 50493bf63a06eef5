// Obtains the verdicts of real members on chains in each role.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"oxetcd/tests/launcher"
)

// A verdict is one of these two, or tells how a connection was rejected.
const (
	accepted = "accepted"
	noStart  = "does not start"
)

const firstPort = 31500

// These are offsets from the first port.
const (
	clientPort = iota
	peerPort
	firstMockPort
)

const (
	mockPeers = 32
	patience  = time.Minute
)

// The member presents this ordinary chain, unless its own certificate is being tested.
var ordinary = newDraft(1 << 63).finish()

func address(offset int) string { return fmt.Sprint("127.0.0.1:", firstPort+offset) }
func mockURL(number int) string {
	return fmt.Sprint("https://localhost:", firstPort+firstMockPort+number)
}

func writePEM(name, label string, blocks ...[]byte) string {
	var text []byte
	for _, bytes := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: bytes})...)
	}
	path := filepath.Join(scratch, name)
	check(os.WriteFile(path, text, 0o600))
	return path
}

// A program is the command that starts a member.
type program []string

// newLog returns the path for the log of the next process, and deletes that of the previous one.
func newLog() string {
	path := filepath.Join(scratch, "log")
	check(os.RemoveAll(path))
	return path
}

// start runs a member that presents `own`, and trusts the CAs of `chains`.
func (p program) start(own *chain, chains []*chain, peers int) *launcher.Process {
	trusted := slices.Clone(ordinary.trusted)
	for _, c := range chains {
		trusted = append(trusted, c.trusted...)
	}
	ca := writePEM("ca.crt", "CERTIFICATE", trusted...)
	cert := writePEM("own.crt", "CERTIFICATE", own.presented.Certificate...)
	key := writePEM("own.key", "PRIVATE KEY",
		must(x509.MarshalPKCS8PrivateKey(own.presented.PrivateKey)))
	m := &launcher.Member{Program: p, Name: "default", Data: filepath.Join(scratch, "data"),
		Scheme: "https", ClientPort: firstPort + clientPort, PeerPort: firstPort + peerPort}
	m.Log = newLog()
	check(os.RemoveAll(m.Data))
	cluster := m.Entry()
	for number := range peers {
		cluster += fmt.Sprintf(",mock%d=%s", number, mockURL(number))
	}
	check(m.Start(append(launcher.TLSFlags(ca, cert, key), "--initial-cluster="+cluster,
		"--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=50", "--log-level=error",
		// Without this flag, the member would look up the generated names.
		"--peer-skip-client-san-verification")...))
	return &m.Process
}

// starts returns whether a member comes to answer a handshake with these files, or exits.
func (p program) starts(own *chain, chains []*chain, then func()) bool {
	member := p.start(own, chains, 0)
	defer member.Kill()
	for begin := time.Now(); time.Since(begin) < patience; time.Sleep(5 * time.Millisecond) {
		if !member.Running() {
			if member.ExitState().ExitCode() != 1 {
				panic(fmt.Sprint(p, " crashed: ", member.ExitState()))
			}
			return false
		}
		// A complaint about the member's certificate also shows that it has answered.
		var network *net.OpError
		err := request(ordinary, clientPort)
		if !errors.As(err, &network) && !errors.Is(err, io.EOF) {
			then()
			return true
		}
	}
	panic(fmt.Sprint(p, " neither serves nor exits"))
}

// config presents the chain in either role, and alternates between TLS 1.2 and 1.3.
func (c *chain) config() *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, SessionTicketsDisabled: true,
		MaxVersion:   tls.VersionTLS12 + uint16(c.seed%2),
		Certificates: []tls.Certificate{c.presented},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &c.presented, nil
		},
	}
}

// A patientConn ignores failed writes, so that the alert that explains them is still read.
type patientConn struct{ net.Conn }

func (c patientConn) Write(bytes []byte) (int, error) {
	c.Conn.Write(bytes)
	return len(bytes), nil
}

func request(c *chain, port int) error {
	socket, err := net.Dial("tcp", address(port))
	if err != nil {
		return err
	}
	defer socket.Close()
	socket.SetDeadline(time.Now().Add(patience))
	connection := tls.Client(patientConn{socket}, c.config())
	if _, err = io.WriteString(connection, "GET /version HTTP/1.1\r\nHost: a\r\n\r\n"); err == nil {
		_, err = connection.Read(make([]byte, 1))
	}
	return err
}

// verdictOf fails for an error that is not an alert, which says nothing about the chain.
func verdictOf(err error) (string, error) {
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		return strings.TrimPrefix(alert.Err.Error(), "tls: "), nil
	}
	return accepted, err
}

// ask presents a chain to a port of the member.
func ask(c *chain, port int) string {
	err := request(c, port)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		// The member must still be running.
		check(request(ordinary, port))
		return "closed without an alert"
	}
	return must(verdictOf(err))
}

// serve presents each chain to a process that keeps connecting to the mock peers.
func serve(chains []*chain, start func() *launcher.Process, record func(*chain, string)) {
	type answer struct {
		chain   *chain
		verdict string
	}
	waiting, answers := make(chan *chain, len(chains)), make(chan answer, len(chains))
	for _, c := range chains {
		waiting <- c
	}
	present := func(socket net.Conn) {
		defer socket.Close()
		select {
		case c := <-waiting:
			verdict, err := verdictOf(tls.Server(patientConn{socket}, c.config()).Handshake())
			if err != nil {
				// The process gave up on this connection, perhaps after a timeout.
				waiting <- c
			} else {
				answers <- answer{c, verdict}
			}
		default:
		}
	}
	var mocks sync.WaitGroup
	defer mocks.Wait()
	for number := range mockPeers {
		listener := must(net.Listen("tcp", address(firstMockPort+number)))
		defer listener.Close()
		mocks.Go(func() {
			for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
				present(socket)
			}
		})
	}
	defer start().Kill()
	for range chains {
		select {
		case answer := <-answers:
			record(answer.chain, answer.verdict)
		case <-time.After(patience):
			panic("the mock peers get no verdict")
		}
	}
}
