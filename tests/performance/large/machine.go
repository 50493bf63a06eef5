// Disks with a limited speed.

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/fault"
)

// runGroup is the parent of all other groups.
func runGroup() launcher.Group { return launcher.TopGroup(fmt.Sprint("oxetcd-large-", os.Getpid())) }

// A disk is ext4 on a loop device, whose sparse file is named after the mount point.
type disk struct{ path, device string }

// withDisk mounts the disk while use runs, and creates it if necessary.
func withDisk(name string, kept bool, use func(*disk)) {
	d := &disk{path: filepath.Join(*dir, name)}
	file := d.path + ".ext4"
	require(run("losetup", "--associated", file) == "", "%s is in use: if no other run is active, unmount it and detach it with losetup", file)
	if !kept {
		defer os.Remove(file)
	}
	if !exists(file) {
		run("mkfs.ext4", "-q", "-b4096", "-m0", "-N65536", "-Jsize=128", "-Elazy_itable_init=0,lazy_journal_init=0",
			file, fmt.Sprint(int(*size*5)+4, "G"))
	}
	d.device = run("losetup", "--find", "--show", "--direct-io=on", file)
	defer run("losetup", "--detach", d.device)
	require(read(d.sys("loop/dio")) == "1", "the file system of %s does not support direct I/O: choose another -dir", *dir)
	defer write(d.sys("queue/read_ahead_kb"), read(d.sys("queue/read_ahead_kb")))
	write(d.sys("queue/read_ahead_kb"), *readAhead)
	check(os.MkdirAll(d.path, 0o700))
	defer os.Remove(d.path)
	run("mount", d.device, d.path)
	defer run("umount", d.path)
	defer d.trim()
	defer d.limit(false)
	use(d)
}

func (d *disk) sys(name string) string {
	return filepath.Join("/sys/block", filepath.Base(d.device), name)
}

func (d *disk) limit(on bool) {
	device, rate := read(d.sys("dev")), "0"
	if on {
		rate = fmt.Sprint(int64(*speed * 1e6))
	} else if launcher.HasCgroupsV2() {
		rate = "max"
	}
	if launcher.HasCgroupsV2() {
		check(runGroup().Set("io.max", device+" rbps="+rate+" wbps="+rate))
		return
	}
	for _, path := range limitedGroups() {
		for _, kind := range []string{"read", "write"} {
			write(filepath.Join(launcher.Cgroups, "blkio", path, "blkio.throttle."+kind+"_bps_device"), device+" "+rate)
		}
	}
}

// limitedGroups returns the groups of version 1 that need a limit each. That version charges writeback
// to the root group, and a rule does not apply to child groups.
func limitedGroups() []string {
	_, own, _ := strings.Cut(read("/proc/self/cgroup"), ":blkio:")
	own, _, _ = strings.Cut(own, "\n")
	if own == "" || own == "/" {
		return []string{"/"}
	}
	return []string{"/", own}
}

// trim returns the space of deleted files to the host.
func (d *disk) trim() {
	run("sync", "--file-system", d.path)
	run("fstrim", d.path)
}

// remount drops all cached pages of this file system.
func (d *disk) remount() {
	run("umount", d.path)
	run("mount", d.device, d.path)
}

// traffic is in bytes at the device.
type traffic struct{ read, written float64 }

func (t traffic) total() float64 { return t.read + t.written }

// requireLimited panics if the disk was faster than its limit. The kernel does not count the requests
// that it holds up. It permits short bursts, and cgroup v2 exempts the journal.
func (t traffic) requireLimited(took time.Duration) {
	most := max(t.read, t.written/float64(len(limitedGroups())))
	require(diskSeconds(most) <= 1.1*took.Seconds()+0.25, "%w: the limited disk moved %.0f MB in %v", fault.ErrMissed, most/1e6, took)
}

// meter returns a function that tells the traffic from now on.
func (d *disk) meter() func() traffic {
	bytes := func(column int) float64 {
		return 512 * must(strconv.ParseFloat(strings.Fields(read(d.sys("stat")))[column], 64))
	}
	before := traffic{bytes(2), bytes(6)}
	return func() traffic { return traffic{bytes(2) - before.read, bytes(6) - before.written} }
}

// hostSpace returns the bytes that the disks occupy in -dir, and those that are free there.
func hostSpace() (used, free int64) {
	for _, file := range must(filepath.Glob(*dir + "/*.ext4")) {
		var stat syscall.Stat_t
		if syscall.Stat(file, &stat) == nil {
			used += stat.Blocks * 512
		}
	}
	var stat syscall.Statfs_t
	check(syscall.Statfs(*dir, &stat))
	return used, int64(stat.Bavail) * stat.Bsize
}

func run(args ...string) string {
	c := exec.Command(args[0], args[1:]...)
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not interrupt the cleanup.
	output, err := c.CombinedOutput()
	require(err == nil, "%s failed: %v: %s", args[0], err, output)
	return strings.TrimSpace(string(output))
}

func read(path string) string { return strings.TrimSpace(string(must(os.ReadFile(path)))) }

func write(path string, value any) { check(os.WriteFile(path, fmt.Append(nil, value), 0o644)) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func remove(pattern string) {
	for _, path := range must(filepath.Glob(pattern)) {
		check(os.RemoveAll(path))
	}
}

// largest returns the size of the largest matching file.
func largest(pattern string) (bytes float64) {
	for _, path := range must(filepath.Glob(pattern)) {
		if info, err := os.Stat(path); err == nil {
			bytes = max(bytes, float64(info.Size()))
		}
	}
	return bytes
}

// settle waits until syncs have been quick for some seconds, but at most a minute. A virtual machine can stall for a
// while after gigabytes of files or memory have been freed, which is not the next step's fault.
func (d *disk) settle(ctx context.Context) {
	file := must(os.Create(d.path + "/tmp-settle"))
	defer os.Remove(file.Name())
	defer file.Close()
	for began, quiet := time.Now(), time.Now(); time.Since(quiet) < 5*time.Second && time.Since(began) < time.Minute; {
		before := time.Now()
		require(sleep(ctx, time.Millisecond), "interrupted")
		must(file.WriteString("."))
		check(file.Sync())
		if time.Since(before) > maxP99 {
			quiet = time.Now()
		}
	}
}
