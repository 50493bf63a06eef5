// A disk with slow syncs. A seccomp filter makes fsync and fdatasync wait for this program's permission.
// Unlike under a tracer, no other system call or signal stops the member.

package main

import (
	"fmt"
	"os/exec"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const syncDelay = 300 * time.Millisecond

type disk struct {
	slow    atomic.Bool
	delayed atomic.Int64
}

// The main thread never exits, so it must not be the one that gets a filter.
func init() { runtime.LockOSThread() }

// start starts the command from a thread with the filter, which the process inherits.
func (d *disk) start(command *exec.Cmd) error {
	started := make(chan error)
	go func() {
		// The thread stays locked, so it ends with this goroutine.
		runtime.LockOSThread()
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
		if errno != 0 {
			started <- fmt.Errorf("failed to install a seccomp filter, which needs Linux 5.19: %w", errno)
			return
		}
		go d.serve(listener)
		started <- command.Start()
	}()
	return <-started
}

// serve permits syncs until the process has exited.
func (d *disk) serve(listener uintptr) {
	// The listener stays open until the last delayed response has been sent.
	defer time.AfterFunc(2*syncDelay, func() { unix.Close(int(listener)) })
	for {
		poll := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(poll, -1); err != nil {
			continue
		}
		if poll[0].Revents&unix.POLLHUP != 0 {
			return
		}
		var call struct { // seccomp_notif
			id uint64
			_  [72]byte
		}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			continue
		}
		permit := func() {
			response := struct { // seccomp_notif_resp
				id, _    uint64
				_, flags uint32
			}{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			for errno := unix.EINTR; errno == unix.EINTR; {
				_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
			}
		}
		if d.slow.Load() {
			d.delayed.Add(1)
			time.AfterFunc(syncDelay, permit)
		} else {
			permit()
		}
	}
}
