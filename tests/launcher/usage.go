// What a running process uses, according to the kernel.

package launcher

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

// CPU returns the CPU time of all threads, including those that have ended.
func (p *Process) CPU() time.Duration {
	// This is the clock of clock_getcpuclockid(3). The times in /proc advance in steps of 10 ms.
	clock := int32(^p.PID()<<3 | 2)
	var used unix.Timespec
	err := unix.ClockGettime(clock, &used)
	step.Require(err == nil, "failed to read the CPU time of the process, which may have exited: %v", err)
	return time.Duration(used.Nano())
}

// StaysIdle watches the process for 50 ms, and reports whether it has had no work.
func (p *Process) StaysIdle() bool {
	const window = 50 * time.Millisecond
	before := p.CPU()
	time.Sleep(window)
	return p.CPU()-before < window/20 && !p.hasBusyThread()
}

// hasBusyThread also finds the threads that use no CPU time because they wait for a core or the disk.
func (p *Process) hasBusyThread() bool {
	for _, path := range step.Must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))) {
		// The thread may have ended.
		stat, _ := os.ReadFile(path)
		if strings.Contains(string(stat), ") R ") || strings.Contains(string(stat), ") D ") {
			return true
		}
	}
	return false
}

// PrivateBytes returns the resident memory that no file backs, or 0 if the process has exited.
func (p *Process) PrivateBytes() int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	_, rest, found := strings.Cut(string(status), "RssAnon:")
	if !found {
		return 0
	}
	return firstNumber(rest) << 10
}
