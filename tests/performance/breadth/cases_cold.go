// Cases in which the backend is not in the page cache.

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
	"unsafe"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

// A start reads much of the backend, and fadvise leaves mapped pages alone. The member therefore
// has a cgroup, whose cache can be emptied while it runs.
var coldGroup = group{
	name: "cold", n: 4000,
	configure: func(b *bed) { b.cgroup = b.member.LimitMemory(0) },
	fill:      fillAndRestart,
	cases: []testCase{
		once("whole prefix", listAll).after(evict),
		once("watch catches up", catchUp(false)).after(evict),
		once("snapshot", downloadSnapshot).after(evict),
		once("start", func(b *bed) { b.startAndStop(b.member) }).after(func(b *bed) {
			stopMember(b)
			evict(b)
		}),
	},
}

// fillAndRestart leaves no revision in the member's own memory.
func fillAndRestart(b *bed) {
	twoVersions(b)
	b.member.Disconnect()
	b.member.Stop()

	step.Check(b.member.Start())
	b.member.AwaitConnection(clientv3.Config{})
	b.Client = b.member.Client
	getOne(b)
}

// evict fails unless nine tenths of the backend leave the cache, which they cannot on a tmpfs.
func evict(b *bed) {
	b.settle()
	var cached, stored int
	for range 10 {
		b.cgroup.Evict()
		if cached, stored = backendBytes(b.member.Data); stored > 0 && cached <= stored/10 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	step.Require(false, "%d of the backend's %d bytes stay in the page cache", cached, stored)
}

// backendBytes counts all files of a data directory except the WAL.
func backendBytes(dir string) (cached, stored int) {
	step.Check(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.Name() == "wal" {
			return fs.SkipDir
		}
		if info := step.Must(entry.Info()); info.Mode().IsRegular() && info.Size() > 0 {
			cached += cachedBytes(path, int(info.Size()))
			stored += 512 * int(info.Sys().(*syscall.Stat_t).Blocks)
		}
		return nil
	}))
	return cached, stored
}

func cachedBytes(path string, size int) (bytes int) {
	file := step.Must(os.Open(path))
	defer file.Close()
	mapped := step.Must(unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED))
	defer unix.Munmap(mapped)

	pageSize := os.Getpagesize()
	pages := make([]byte, (size+pageSize-1)/pageSize)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0])))
	step.Require(errno == 0, "mincore failed: %v", errno)
	for _, page := range pages {
		bytes += int(page&1) * pageSize
	}
	return bytes
}
