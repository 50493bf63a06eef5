// Memory cgroups of version 1 or 2.

package launcher

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"oxetcd/tests/launcher/step"
)

// Cgroups is where the hierarchies are mounted.
const Cgroups = "/sys/fs/cgroup"

func HasCgroupsV2() bool {
	_, err := os.Stat(Cgroups + "/cgroup.controllers")
	return err == nil
}

// A Group is the directory of a memory cgroup.
type Group string

// TopGroup names a child of the root group, and does not create it.
func TopGroup(name string) Group {
	if HasCgroupsV2() {
		return Group(Cgroups + "/" + name)
	}
	return Group(Cgroups + "/memory/" + name)
}

func (g Group) file(name string) string { return string(g) + "/" + name }

// Set writes a control file in blocking mode. Go's own files do not block, so a write to memory.reclaim would
// wait forever after EAGAIN, and newer kernels would not enforce a lower memory.max at once.
func (g Group) Set(name, value string) error {
	fd, err := syscall.Open(g.file(name), syscall.O_WRONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: g.file(name), Err: err}
	}
	file := os.NewFile(uintptr(fd), g.file(name))
	defer file.Close()
	_, err = file.WriteString(value)
	return err
}

// Delegate enables the controllers of version 2 for the group's children.
func (g Group) Delegate() {
	err := g.Set("cgroup.subtree_control", "+memory +io")
	// Only the host's root group may have both processes and such children.
	step.Require(!errors.Is(err, syscall.EBUSY), "%s has processes, so its children cannot have limits: start the container with --cgroupns=host", g)
	step.Require(err == nil, "failed to enable the memory and io controllers: %v", err)
}

// Limit sets the memory limit, or removes it if bytes is 0.
func (g Group) Limit(bytes int64) {
	file, value := "memory.limit_in_bytes", "-1"
	if HasCgroupsV2() {
		file, value = "memory.max", "max"
	}
	if bytes > 0 {
		value = fmt.Sprint(bytes)
	}
	step.Check(g.Set(file, value))
}

// forbidSwap makes a process die at the limit even if the machine has swap space.
func (g Group) forbidSwap() {
	file := "memory.swappiness"
	if HasCgroupsV2() {
		file = "memory.swap.max"
	}
	// A kernel that cannot swap lacks the file.
	if err := g.Set(file, "0"); !errors.Is(err, os.ErrNotExist) {
		step.Check(err)
	}
}

// Evict drops the group's page cache, including mapped pages.
func (g Group) Evict() {
	if HasCgroupsV2() {
		// The kernel reports EAGAIN because it finds less than this amount.
		err := g.Set("memory.reclaim", "1T")
		step.Require(err == nil || errors.Is(err, syscall.EAGAIN), "failed to drop the page cache, which needs Linux 5.19: %v", err)
	} else {
		step.Check(g.Set("memory.force_empty", "1"))
	}
}

// WorkingSet returns the bytes that Kubernetes reports: the usage less the inactive file pages.
func (g Group) WorkingSet() int {
	usageFile := "memory.usage_in_bytes"
	if HasCgroupsV2() {
		usageFile = "memory.current"
	}
	usage := string(step.Must(os.ReadFile(g.file(usageFile))))

	_, inactive, found := strings.Cut(string(step.Must(os.ReadFile(g.file("memory.stat")))), "\ninactive_file ")
	step.Require(found, "%s does not count inactive file pages", g)
	return firstNumber(usage) - firstNumber(inactive)
}

// Kills counts the processes that the kernel has killed for lack of memory.
func (g Group) Kills() int {
	file := "memory.oom_control"
	if HasCgroupsV2() {
		file = "memory.events"
	}
	_, count, found := strings.Cut(string(step.Must(os.ReadFile(g.file(file)))), "\noom_kill ")
	step.Require(found, "%s does not count kills", g)
	return firstNumber(count)
}

func firstNumber(text string) int { return step.Must(strconv.Atoi(strings.Fields(text)[0])) }

// Enter returns a command line that runs the program in the group.
func (g Group) Enter(program string, args ...string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, g.file("cgroup.procs"), program}, args...)
}
