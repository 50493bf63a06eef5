// A network device that delays and loses the packets between members, so that TCP sees the distance too.
// It exists only in the program's own network namespace.

package main

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"oxetcd/tests/launcher/step"
)

// Members listen at the near address and dial the far one. A packet for the far address returns half a
// round trip later as a packet from there to the near one.
const (
	nearAddress = "10.99.0.1"
	farAddress  = "10.99.1.1"
)

// The offsets of the only byte in which those addresses differ, in the source and the destination of an
// IPv4 header. Swapping them keeps all checksums valid.
const (
	sourceByte      = 14
	destinationByte = 18
)

type network struct {
	device     int
	conditions atomic.Pointer[variant]
	packets    chan packet
}

type packet struct {
	bytes []byte
	due   time.Time
}

func newNetwork() *network {
	n := &network{packets: make(chan packet, 100_000)}
	n.device = step.Must(syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_CLOEXEC, 0))
	n.conditions.Store(&variant{})
	request := struct {
		name  [syscall.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], "far")
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(n.device), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request))); errno != 0 {
		panic(errno)
	}
	step.Run("ip", "address", "add", nearAddress+"/16", "dev", "far")
	step.Run("ip", "link", "set", "far", "mtu", "8900", "txqueuelen", "10000", "up")
	go n.receive()
	go n.send()
	return n
}

func (n *network) receive() {
	losses := rand.New(rand.NewPCG(1, 1))
	buffer := make([]byte, 9000)
	for {
		length, err := syscall.Read(n.device, buffer)
		if err == syscall.EINTR {
			continue
		}
		step.Check(err)
		conditions := n.conditions.Load()
		isIPv4 := length >= 20 && buffer[0]>>4 == 4
		if isIPv4 && losses.Float64() >= conditions.loss {
			buffer[sourceByte], buffer[destinationByte] = buffer[destinationByte], buffer[sourceByte]
			n.packets <- packet{slices.Clone(buffer[:length]), time.Now().Add(conditions.roundTrip / 2)}
		}
	}
}

// send sleeps in the kernel, because Go's timers can be late by a millisecond.
func (n *network) send() {
	runtime.LockOSThread()
	for p := range n.packets {
		for left := time.Until(p.due); left > 0; left = time.Until(p.due) {
			pause := syscall.NsecToTimespec(left.Nanoseconds())
			syscall.Nanosleep(&pause, nil)
		}
		step.Must(syscall.Write(n.device, p.bytes))
	}
}
