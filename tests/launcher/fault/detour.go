// The faults of links that the firewall cannot cause alone. It routes their packets through a TUN
// device, from which this program sends them on. TCP thus sees a delay too.

package fault

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// Delay holds every packet between the members for half the round trip.
func (l *Links) Delay(roundTrip time.Duration) *Fault {
	var delayed tally
	end := l.divert(l.everywhere(), func(p packet) {
		sleepUntil(p.sent.Add(roundTrip / 2))
		delayed.Add(1)
	})
	return l.in.begin("packets delayed", delayed.count, end)
}

// DeafenAfter drops all data for m once it has sent the text, so that no answer to that arrives.
func (l *Links) DeafenAfter(text string, m *launcher.Member) *Fault {
	arrival := l.newChain(onArrival)
	// Bare acknowledgements pass, so that m can go on sending.
	deafen := sync.OnceFunc(func() { arrival.add("meta length > 52 "+drop, received(m, l.members)) })
	end := l.divert(sent(m, l.members), func(p packet) {
		if bytes.Contains(p.bytes, []byte(text)) {
			deafen()
		}
	})

	return l.in.begin(fmt.Sprintf("packets dropped after %s sent %q", m.Name, text), arrival.packets, func() {
		end()
		arrival.remove()
	})
}

type packet struct {
	bytes []byte
	sent  time.Time
}

// demoteLocalRoutes lets other routing rules precede the one for local addresses.
var demoteLocalRoutes = sync.OnceFunc(func() {
	step.Run("ip", "rule", "add", "priority", "2", "table", "local")
	step.Run("ip", "rule", "delete", "priority", "0")
})

// divert calls `hold` for the packets that meet a condition, in order, and sends each on afterwards.
func (l *Links) divert(conditions []string, hold func(packet)) (end func()) {
	id := newID()
	device := openTUN("detour" + id)
	packets := make(chan packet, 100_000)
	var running sync.WaitGroup
	running.Go(func() { receive(device, packets) })
	running.Go(func() {
		for p := range packets {
			hold(p)
			step.Must(device.Write(p.bytes))
		}
	})

	demoteLocalRoutes()
	step.Run("ip", "route", "add", "default", "dev", device.Name(), "table", id)
	step.Run("ip", "rule", "add", "priority", "1", "fwmark", id, "table", id)
	departure := l.newChain(onDeparture)
	departure.add("meta mark set "+id, conditions)

	return func() {
		departure.remove()
		step.Run("ip", "rule", "delete", "fwmark", id)
		step.Check(device.SetReadDeadline(time.Now()))
		running.Wait()
		device.Close()
	}
}

// openTUN creates a device that carries packets between loopback addresses.
func openTUN(name string) *os.File {
	fd := step.Must(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0))
	request := step.Must(unix.NewIfreq(name))
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	step.Check(unix.IoctlIfreq(fd, unix.TUNSETIFF, request))

	launcher.SetNetwork("ipv4/conf/"+name+"/route_localnet", "1")
	launcher.SetNetwork("ipv4/conf/"+name+"/accept_local", "1")
	launcher.SetNetwork("ipv4/conf/"+name+"/rp_filter", "0")
	launcher.SetNetwork("ipv4/conf/all/rp_filter", "0")
	step.Run("ip", "link", "set", name, "mtu", "65535", "txqueuelen", "10000", "up")
	return os.NewFile(uintptr(fd), name)
}

// receive reads until the device's deadline.
func receive(device *os.File, packets chan<- packet) {
	defer close(packets)
	buffer := make([]byte, 1<<16)
	for {
		length, err := device.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		step.Check(err)

		// The kernel's own IPv6 packets are no evidence.
		if version := buffer[0] >> 4; version == 4 {
			packets <- packet{slices.Clone(buffer[:length]), time.Now()}
		}
	}
}
