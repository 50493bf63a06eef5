// Tests that each fault fails its scope unless it strikes. They need root, bash, and what the faults need.

package fault

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

func TestMain(m *testing.M) {
	launcher.Isolate()
	m.Run()
}

// newMember stands in for a server. Its processes are scripts.
func newMember(t *testing.T) *launcher.Member {
	dir := t.TempDir()
	m := &launcher.Member{Program: []string{"bash", "-c"}, Name: "m", Data: dir + "/data",
		ClientPort: launcher.NewPort(), PeerPort: launcher.NewPort()}
	m.Log = dir + "/log"
	step.Check(os.WriteFile(m.Log, nil, 0o600))
	t.Cleanup(func() {
		m.Kill()
		unix.Unmount(m.Data, unix.MNT_DETACH)
	})
	return m
}

// start passes the data directory as $0.
func start(m *launcher.Member, script string) {
	step.Check(m.Spawn(slices.Concat(m.Program, []string{script, m.Data})...))
}

func awaitExit(m *launcher.Member) {
	step.Await("the script to end", func(context.Context) bool { return !m.Running() })
}

// echo serves a peer port, and returns the path under which bash connects to it.
func echo(t *testing.T, port int) string {
	listener := step.Must(net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)))
	t.Cleanup(func() { listener.Close() })
	go func() {
		for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
			go io.Copy(connection, connection)
		}
	}()
	return fmt.Sprint("/dev/tcp/127.0.0.1/", port)
}

func expectScope(t *testing.T, expected error, work func(*Injector, *launcher.Member)) {
	t.Helper()
	err := step.Try(func() { Scope(func(in *Injector) { work(in, newMember(t)) }) })
	if !errors.Is(err, expected) {
		t.Errorf("got %v, expected %v", err, expected)
	}
}

func TestAFaultOfLinksStrikesOnlyTrafficBetweenMembers(t *testing.T) {
	for name, inject := range map[string]func(*Links, *launcher.Member) *Fault{
		"cut":      func(l *Links, m *launcher.Member) *Fault { return l.Cut(m) },
		"loss":     func(l *Links, _ *launcher.Member) *Fault { return l.LoseEverywhere(30) },
		"size":     func(l *Links, m *launcher.Member) *Fault { return l.LimitPackets(1400, m) },
		"rate":     func(l *Links, m *launcher.Member) *Fault { return l.LimitRate(100, m) },
		"delay":    func(l *Links, _ *launcher.Member) *Fault { return l.Delay(time.Millisecond) },
		"deafness": func(l *Links, m *launcher.Member) *Fault { return l.DeafenAfter("text", m) },
	} {
		t.Run(name, func(t *testing.T) {
			peer := newMember(t)
			expectScope(t, ErrMissed, func(in *Injector, m *launcher.Member) {
				inject(in.Links(m, peer), m)
				start(m, "yes text | head -c 50000 >"+echo(t, peer.ClientPort))
				awaitExit(m)
			})
			expectScope(t, nil, func(in *Injector, m *launcher.Member) {
				f := inject(in.Links(m, peer), m)
				start(m, "exec yes text >"+echo(t, peer.PeerPort))
				f.Await()
			})
		})
	}
}

func TestALimitThatTheTrafficStaysBelowMisses(t *testing.T) {
	expectScope(t, ErrMissed, func(in *Injector, m *launcher.Member) {
		peer := newMember(t)
		l := in.Links(m, peer)
		faults := []*Fault{l.LimitPackets(1400, m), l.LimitRate(100, m), l.DeafenAfter("text", m)}
		start(m, "exec 3<>"+echo(t, peer.PeerPort)+"; echo other >&3; read <&3")
		awaitExit(m)

		step.Require(m.ExitState().Success(), "no answer arrived")
		for _, f := range faults {
			step.Require(f.Strikes() == 0, "found %v", f)
		}
	})
}

func TestAFaultOfADiskOrOfMemoryStrikesOnlyAMemberThatUsesIt(t *testing.T) {
	for script, inject := range map[string]func(*Injector, *Disk, *launcher.Member) *Fault{
		"head -c 100000 /dev/zero >$0/file": func(_ *Injector, d *Disk, m *launcher.Member) *Fault {
			d.MountMemory(m.Data)
			return d.Fill()
		},
		"touch $0; sync $0": func(_ *Injector, d *Disk, _ *launcher.Member) *Fault {
			d.InterceptSyncs()
			return d.StallSyncs()
		},
		"exec dd if=/dev/zero of=/dev/null bs=64M count=1": func(in *Injector, _ *Disk, m *launcher.Member) *Fault { return in.Starve(m, 16<<20) },
	} {
		expectScope(t, ErrMissed, func(in *Injector, m *launcher.Member) {
			inject(in, in.Disk(m), m)
			start(m, "true")
			awaitExit(m)
		})
		expectScope(t, nil, func(in *Injector, m *launcher.Member) {
			f := inject(in, in.Disk(m), m)
			start(m, script)
			f.Await()
			f.End()
			awaitExit(m)
		})
	}
}

func TestAThrottleMustDelayAWrite(t *testing.T) {
	for speed, expected := range map[Speed]error{{}: ErrMissed, {500, time.Millisecond}: nil} {
		expectScope(t, expected, func(in *Injector, m *launcher.Member) {
			d := in.Disk(m)
			d.MountVolume(m.Data, Ext4)
			d.Throttle(speed)
			step.Check(os.WriteFile(m.Data+"/file", []byte("text"), 0o600))
			d.Flush()
		})
	}
}

func TestASignalMissesAProcessThatHasEnded(t *testing.T) {
	for _, inject := range []func(*Injector, *launcher.Process){
		func(_ *Injector, p *launcher.Process) { Kill(p) },
		func(_ *Injector, p *launcher.Process) { Terminate(p) },
		func(in *Injector, p *launcher.Process) { in.Freeze(p) },
		func(in *Injector, p *launcher.Process) {
			if f := in.Stutter(p, 50*time.Millisecond, 60*time.Millisecond); p.Running() {
				f.Await()
			}
		},
	} {
		expectScope(t, ErrMissed, func(in *Injector, m *launcher.Member) {
			start(m, "true")
			awaitExit(m)
			inject(in, &m.Process)
		})
		expectScope(t, nil, func(in *Injector, m *launcher.Member) {
			start(m, "exec sleep 1000")
			inject(in, &m.Process)
		})
	}
}

func TestAScopeReportsASwallowedMissUnlessItsWorkFails(t *testing.T) {
	expectScope(t, ErrMissed, func(in *Injector, m *launcher.Member) { step.Try(in.Disk(m).StallSyncs().End) })
	expectScope(t, io.EOF, func(in *Injector, m *launcher.Member) {
		in.Disk(m).StallSyncs()
		panic(io.EOF)
	})
}
