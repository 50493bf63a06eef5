// The program's own namespaces, which keep its ports and firewall rules private and end all members with it.

package launcher

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"

	"oxetcd/tests/launcher/step"
)

const (
	workVariable    = "LAUNCHER_WORK"
	networkVariable = "LAUNCHER_NETWORK"
)

// IsIsolated reports whether this process runs in the namespaces of Isolate.
func IsIsolated() bool { return os.Getenv(workVariable) != "" && os.Getpid() == 1 }

// Isolate runs the program again in new namespaces. It returns only there, with a temporary directory.
// The environment there has only PATH and the given entries.
func Isolate(environment ...string) string {
	if IsIsolated() {
		step.Check(syscall.Mount("proc", "/proc", "proc", 0, ""))
		setUpNetwork()
		return os.Getenv(workVariable)
	}

	limitDescriptors()
	work := step.Must(os.MkdirTemp("", filepath.Base(os.Args[0])))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	inner := exec.CommandContext(ctx, step.Must(os.Executable()), os.Args[1:]...)
	// By default, no ETCD_ variable or proxy reaches the clients.
	inner.Env = append(environment, workVariable+"="+work, "PATH="+os.Getenv("PATH"), congestionVariable+"="+congestionControl())
	inner.Stdout, inner.Stderr = os.Stdout, os.Stderr
	inner.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWNET | syscall.CLONE_NEWPID,
		Unshareflags: syscall.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
	}
	if err := inner.Run(); inner.ProcessState == nil {
		log.Printf("failed to create namespaces, which needs root: %v", err)
	}

	step.Check(os.RemoveAll(work))
	for _, group := range step.Must(filepath.Glob(string(ownGroup(work, "*")))) {
		step.Check(os.Remove(group))
	}
	os.Exit(inner.ProcessState.ExitCode())
	return ""
}

// IsolateNetwork is like Isolate for a program that cleans up after itself. Only its network is
// private, and it keeps its process ID, its signals and its environment.
func IsolateNetwork() {
	pid := fmt.Sprint(os.Getpid())
	if os.Getenv(networkVariable) == pid {
		setUpNetwork()
		return
	}

	// Only this thread enters the namespace, so the program starts again from it.
	runtime.LockOSThread()
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		log.Fatalf("failed to create a network namespace, which needs root: %v", err)
	}
	limitDescriptors()
	step.Check(os.Setenv(networkVariable, pid))
	step.Check(syscall.Exec(step.Must(os.Executable()), os.Args, os.Environ()))
}

// limitDescriptors sets the soft limit of a login shell. The isolated program raises its own, as all
// Go programs do, but passes this one on to the members.
func limitDescriptors() {
	var limit syscall.Rlimit
	step.Check(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	limit.Cur = 1024
	step.Check(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
}

func ownGroup(work, name string) Group { return TopGroup("oxetcd-" + filepath.Base(work) + "-" + name) }

// LimitMemory makes the member start in a cgroup of its own, which Isolate removes at the end. It
// has no limit if bytes is 0.
func (m *Member) LimitMemory(bytes int64) Group {
	if HasCgroupsV2() {
		Group(Cgroups).Delegate()
	}
	group := ownGroup(os.Getenv(workVariable), fmt.Sprint(m.ClientPort))
	step.Check(os.Mkdir(string(group), 0o755))

	group.Limit(bytes)
	group.forbidSwap()
	m.Program = group.Enter(m.Program[0], m.Program[1:]...)
	return group
}
