// A volume is ext4 or XFS on a loop device over a metered file. A cgroup's limit would miscount syncs.
//
// Even SIGKILL leaves no mount or loop device behind: the mounts end with their namespaces, and the
// loop device detaches itself when its last user has gone.

package fault

import (
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// A FileSystem has a journal, and is mounted without discard, as on a stock Debian.
type FileSystem int

const (
	Ext4 FileSystem = iota
	XFS
)

// MountVolume creates an empty volume of unlimited speed. The end of the Scope kills the member and
// removes the volume.
func (d *Disk) MountVolume(dir string, kind FileSystem) {
	d.dir = dir
	loop := attach(d.startDevice())
	defer loop.Close()

	step.Check(os.Mkdir(dir, 0o700))
	if kind == XFS {
		step.Run("mkfs.xfs", "-q", "-K", loop.Name())
		step.Check(unix.Mount(loop.Name(), dir, "xfs", 0, ""))
	} else {
		// Lazy initialization would write during the measurement.
		step.Run("mkfs.ext4", "-q", "-b4096", "-N16384", "-Ohas_journal", "-Enodiscard,lazy_itable_init=0,lazy_journal_init=1", loop.Name())
		// The volume has no volatile cache, so it needs no flushes.
		step.Check(unix.Mount(loop.Name(), dir, "ext4", 0, "nobarrier,nodiscard"))
	}

	d.in.atEnd(func() {
		d.member.Kill()
		step.Check(unix.Unmount(dir, unix.MNT_DETACH))
	})
}

// Throttle limits the speed of the volume's writes.
func (d *Disk) Throttle(speed Speed) *Fault {
	before := d.Traffic().Delayed
	step.Check(d.meter.Call("Meter.Limit", speed, nil))
	return d.in.begin("writes of "+d.member.Name+" delayed",
		func() int { return d.Traffic().Delayed - before },
		func() { step.Check(d.meter.Call("Meter.Limit", Speed{}, nil)) })
}

// Flush writes what the page cache holds for the volume.
func (d *Disk) Flush() { step.Run("sync", "--file-system", d.dir) }

// Traffic returns all writes to the volume so far.
func (d *Disk) Traffic() (traffic Traffic) {
	step.Check(d.meter.Call("Meter.Traffic", struct{}{}, &traffic))
	return traffic
}

// startDevice returns the path of the metered file.
func (d *Disk) startDevice() string {
	file := d.dir + ".device"
	server := &launcher.Process{Log: file + ".log"}
	server.Launch = func(command *exec.Cmd) error {
		// As the last process to leave our namespace, it would unmount the volume and wait for itself forever.
		command.SysProcAttr.Unshareflags = unix.CLONE_NEWNS
		return command.Start()
	}
	// A real volume does not wait for the members' CPU.
	step.Check(server.Spawn("nice", "-n", "-15", fmt.Sprintf("/proc/%d/exe", os.Getpid()), deviceCommand, file))
	// Its namespace keeps the earlier volumes mounted, so the cleanups must run in reverse order.
	d.in.atEnd(server.Kill)

	step.Await("the simulated device", func(context.Context) bool {
		step.Require(server.Running(), "the simulated device exited: %s", step.Must(os.ReadFile(server.Log)))
		d.meter, _ = rpc.Dial("unix", file+".socket")
		return d.meter != nil
	})
	d.in.atEnd(func() { d.meter.Close() })
	return fmt.Sprintf("/proc/%d/root%s", server.PID(), file)
}

// attach opens a new loop device. losetup cannot create one that detaches itself.
func attach(path string) (loop *os.File) {
	file := step.Must(os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0))
	defer file.Close()
	control := step.Must(os.Open("/dev/loop-control"))
	defer control.Close()

	config := unix.LoopConfig{Fd: uint32(file.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	step.Await("a free loop device", func(context.Context) bool {
		number := step.Must(unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE))
		loop = step.Must(os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0))
		err := unix.IoctlLoopConfigure(int(loop.Fd()), &config)
		if err != nil {
			loop.Close()
			step.Require(errors.Is(err, unix.EBUSY), "failed to attach %s: %v", loop.Name(), err)
		}
		return err == nil
	})

	status := step.Must(unix.IoctlLoopGetStatus64(int(loop.Fd())))
	step.Require(status.Flags&unix.LO_FLAGS_DIRECT_IO != 0, "%s has no direct I/O, so it would not queue writes", loop.Name())
	return loop
}
