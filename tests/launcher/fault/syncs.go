// Slow and stalled syncs. A seccomp filter makes fsync and fdatasync wait for this program's permission.
// Unlike under a tracer, no other system call or signal stops the member.

package fault

import (
	"context"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

// InterceptSyncs must be called before the member starts, and after its Launch has been set.
func (d *Disk) InterceptSyncs() {
	// A process inherits the filter of the thread that starts it. That thread never ends, because
	// its end would kill every process that it has started.
	calls := make(chan func())
	results := make(chan error)
	go func() {
		runtime.LockOSThread()
		for call := range calls {
			results <- step.Try(call)
		}
	}()

	calls <- func() { go d.serveSyncs(filterSyncs()) }
	step.Check(<-results)
	d.member.WrapLaunch(func(command *exec.Cmd, launch func(*exec.Cmd) error) error {
		calls <- func() { step.Check(launch(command)) }
		return <-results
	})
}

// DelaySyncs makes each sync wait for the delay, or until the fault ends.
func (d *Disk) DelaySyncs(delay time.Duration) *Fault {
	var held tally
	lasting, end := context.WithCancel(context.Background())
	d.hold.Store(new(func() {
		held.Add(1)
		step.Sleep(lasting, delay)
	}))
	return d.in.begin("syncs of "+d.member.Name+" held", held.count, end)
}

// StallSyncs makes all syncs wait until the fault ends.
func (d *Disk) StallSyncs() *Fault { return d.DelaySyncs(24 * time.Hour) }

// filterSyncs returns the descriptor that receives the syncs of this thread and its descendants.
func filterSyncs() uintptr {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The number of the system call.
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	// Without the second flag, a signal would restart the sync and its delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	step.Require(errno == 0, "failed to install a seccomp filter, which needs Linux 5.19: %w", errno)
	return listener
}

func (d *Disk) serveSyncs(listener uintptr) {
	for {
		var call struct { // seccomp_notif
			id uint64
			_  [72]byte
		}
		// This fails if the caller has been interrupted or killed.
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) != 0 {
			continue
		}

		if hold := d.hold.Load(); hold == nil {
			permit(listener, call.id)
		} else {
			go func() {
				(*hold)()
				permit(listener, call.id)
			}()
		}
	}
}

func permit(listener uintptr, id uint64) {
	response := struct { // seccomp_notif_resp
		id, _    uint64
		_, flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response))
}

func ioctl(fd, request uintptr, argument unsafe.Pointer) unix.Errno {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, fd, request, uintptr(argument)); errno != unix.EINTR {
			return errno
		}
	}
}
