// The program's own namespaces, which keep its ports and firewall rules private and end all members with it.

package main

import (
	"context"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// isolate runs the program again in new namespaces. It returns only there, with a temporary directory.
func isolate() string {
	const variable = "FAILURES_WORK"
	if work := os.Getenv(variable); work != "" && os.Getpid() == 1 {
		check(syscall.Mount("proc", "/proc", "proc", 0, ""))
		run("ip", "link", "set", "lo", "up")
		return work
	}
	work := must(os.MkdirTemp("", "failures"))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	inner := exec.CommandContext(ctx, must(os.Executable()), os.Args[1:]...)
	// No ETCD_ variable or proxy reaches the clients.
	inner.Env = []string{variable + "=" + work, "PATH=" + os.Getenv("PATH")}
	inner.Stdout, inner.Stderr = os.Stdout, os.Stderr
	inner.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWNET | syscall.CLONE_NEWPID,
		Unshareflags: syscall.CLONE_NEWNS,
		Pdeathsig:    syscall.SIGKILL,
	}
	if err := inner.Run(); inner.ProcessState == nil {
		log.Printf("failed to create namespaces, which needs root: %v", err)
	}
	check(os.RemoveAll(work))
	os.Exit(inner.ProcessState.ExitCode())
	return ""
}
