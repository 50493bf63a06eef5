// The settings that make a new network namespace behave like a user's machine.
// `tests/performance/network.py` does the same for the benchmarks that Python runs.

package launcher

import (
	"cmp"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

// congestionVariable selects another congestion control than CUBIC, the default of Debian and Ubuntu.
const congestionVariable = "OXETCD_TEST_CONGESTION"

func congestionControl() string { return cmp.Or(os.Getenv(congestionVariable), "cubic") }

func setUpNetwork() {
	step.Run("ip", "link", "set", "lo", "up")
	// A namespace inherits the host's buffer sizes. These are those of Debian 12.
	SetNetwork("ipv4/tcp_rmem", "4096 131072 6291456")
	SetNetwork("ipv4/tcp_wmem", "4096 16384 4194304")

	// A namespace's default must be on the host's list for unprivileged programs, unlike a route's.
	for _, addresses := range []string{"127.0.0.0/8", "127.0.0.1"} {
		step.Run("ip", "route", "replace", "local", addresses, "dev", "lo", "table", "local",
			"src", "127.0.0.1", "congctl", congestionControl())
	}
	requireCongestionControl(congestionControl())
}

// SetNetwork writes a file under /proc/sys/net.
func SetNetwork(name, value string) {
	step.Check(os.WriteFile("/proc/sys/net/"+name, []byte(value), 0))
}

// requireCongestionControl asks both ends of a new connection.
func requireCongestionControl(expected string) {
	listener := step.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	dialed := step.Must(net.Dial("tcp", listener.Addr().String()))
	defer dialed.Close()
	accepted := step.Must(listener.Accept())
	defer accepted.Close()

	for _, end := range []net.Conn{dialed, accepted} {
		step.Check(step.Must(end.(*net.TCPConn).SyscallConn()).Control(func(fd uintptr) {
			found := step.Must(unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION))
			step.Require(found == expected, "a connection uses the congestion control %s instead of %s", found, expected)
		}))
	}
}
