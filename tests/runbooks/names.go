// The name server of the program's network namespace. It forwards nothing.

package main

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"oxetcd/tests/launcher/step"
)

const domain = ".runbooks.test"

// A record changes its address at a time. With the zero address, the name does not exist.
type record struct {
	before, after netip.Addr
	changes       time.Time
}

func (r record) address() netip.Addr {
	if time.Now().Before(r.changes) {
		return r.before
	}
	return r.after
}

// A zone has the names of all sites.
type zone struct {
	records       sync.Map
	addressesUsed atomic.Uint32
	// The address in the latest answer for each name.
	answers sync.Map
}

// newAddress returns a loopback address that no recent member has had.
func (z *zone) newAddress() netip.Addr {
	n := z.addressesUsed.Add(1)
	return netip.AddrFrom4([4]byte{127, 1, byte(n >> 8), byte(n)})
}

// publish leaves the name at its current address until the lag has passed.
func (z *zone) publish(name string, address netip.Addr, lag time.Duration) {
	z.records.Store(name, record{z.resolve(name), address, time.Now().Add(lag)})
}

func (z *zone) withdraw(name string) { z.records.Delete(name) }

func (z *zone) resolve(name string) netip.Addr {
	if r, found := z.records.Load(name); found {
		return r.(record).address()
	}
	return netip.Addr{}
}

// serveNames makes a new zone the only source of names. `work` is the result of launcher.Isolate,
// whose namespaces keep the mounts and the port private.
func serveNames(work string) *zone {
	for name, text := range map[string]string{
		"resolv.conf":   "nameserver 127.0.0.1\nsearch .\n",
		"nsswitch.conf": "hosts: files dns\n",
		"hosts":         "127.0.0.1 localhost\n",
	} {
		own := filepath.Join(work, name)
		step.Check(os.WriteFile(own, []byte(text), 0o644))
		step.Check(syscall.Mount(own, "/etc/"+name, "", syscall.MS_BIND, ""))
	}
	// glibc would first ask the machine's cache, through a socket in this directory.
	step.Check(unless(syscall.Mount("tmpfs", "/var/run/nscd", "tmpfs", 0, ""), syscall.ENOENT))

	z := &zone{}
	go z.serve(step.Must(net.ListenPacket("udp", "127.0.0.1:53")))
	return z
}

func (z *zone) serve(socket net.PacketConn) {
	buffer := make([]byte, 4096)
	for {
		size, client, err := socket.ReadFrom(buffer)
		step.Check(err)

		var query dnsmessage.Message
		if query.Unpack(buffer[:size]) == nil && len(query.Questions) == 1 {
			step.Must(socket.WriteTo(step.Must(z.respond(query).Pack()), client))
		}
	}
}

func (z *zone) respond(query dnsmessage.Message) *dnsmessage.Message {
	response := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true},
		Questions: query.Questions,
	}

	question := query.Questions[0]
	name := strings.TrimSuffix(question.Name.String(), ".")
	address := z.resolve(name)
	z.answers.Store(name, address)

	if !address.IsValid() {
		response.RCode = dnsmessage.RCodeNameError
	} else if question.Type == dnsmessage.TypeA {
		response.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
			Body:   &dnsmessage.AResource{A: address.As4()},
		}}
	}
	return response
}
