// Faults of a process: signals, and a lack of memory.

package fault

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// Kill panics with ErrMissed unless the process runs, and then dies of SIGKILL.
func Kill(p *launcher.Process) {
	requireRunning(p)
	p.Kill()
	step.Require(diedOf(p, syscall.SIGKILL), "%w: the process of %s ended by itself: %v", ErrMissed, p.Log, p.ExitState())
}

// Terminate panics unless the process runs, and then ends by SIGTERM or with 0.
func Terminate(p *launcher.Process) {
	requireRunning(p)
	p.Stop()
	step.Require(p.ExitState().Success() || diedOf(p, syscall.SIGTERM), "the process of %s did not stop in order: %v", p.Log, p.ExitState())
}

func requireRunning(p *launcher.Process) {
	step.Require(p.Running(), "%w: the process of %s is not running", ErrMissed, p.Log)
}

func diedOf(p *launcher.Process, signal syscall.Signal) bool {
	return p.ExitState().Sys().(syscall.WaitStatus).Signal() == signal
}

// Freeze returns once all threads of the process have stopped.
func (in *Injector) Freeze(p *launcher.Process) *Fault {
	var stops tally
	f := in.begin("stops of the process of "+p.Log, stops.count, func() { p.Signal(syscall.SIGCONT) })

	p.Signal(syscall.SIGSTOP)
	step.Await("the process to stop", func(context.Context) bool {
		requireRunning(p)
		return isStopped(p)
	})
	stops.Add(1)
	return f
}

// Stutter pauses the process for a part of every period.
func (in *Injector) Stutter(p *launcher.Process, pause, period time.Duration) *Fault {
	var stops tally
	return in.begin("stops of the process of "+p.Log, stops.count, repeat(period-pause, func() {
		p.Signal(syscall.SIGSTOP)
		time.Sleep(pause)
		if isStopped(p) {
			stops.Add(1)
		}
		p.Signal(syscall.SIGCONT)
	}))
}

func isStopped(p *launcher.Process) bool {
	threads := step.Must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.PID())))
	for _, thread := range threads {
		if status, _ := os.ReadFile(thread); !bytes.Contains(status, []byte("State:\tT")) {
			return false
		}
	}
	return len(threads) > 0
}

// Starve gives the member's next starts a memory limit, at which the kernel must kill it.
func (in *Injector) Starve(m *launcher.Member, limit int64) *Fault {
	program := m.Program
	group := m.LimitMemory(limit)
	return in.begin("kills of "+m.Name+" for lack of memory", group.Kills, func() { m.Program = program })
}
