// Package launcher runs members and clusters of oxetcd or etcd for the Go test programs, and prints
// their tables.
package launcher

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Command returns a command that dies with this program, and that no ETCD_ variable, proxy or Ctrl-C reaches.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, args[0], args[1:]...)
	command.Env = []string{"PATH=" + os.Getenv("PATH")}
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return command
}

// A Process runs one command at a time in the background.
type Process struct {
	// Log is the file to which the output is appended.
	Log string
	// Launch, if set, is called instead of the command's Start method.
	Launch func(*exec.Cmd) error

	command *exec.Cmd
	exited  chan struct{}
}

func (p *Process) Spawn(args ...string) error {
	log, err := os.OpenFile(p.Log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	command, exited := Command(context.Background(), args...), make(chan struct{})
	command.Stdout, command.Stderr = log, log
	if err := p.launcher()(command); err != nil {
		return err
	}
	p.command, p.exited = command, exited
	go func() {
		command.Wait()
		close(exited)
	}()
	return nil
}

func (p *Process) launcher() func(*exec.Cmd) error {
	if p.Launch == nil {
		return (*exec.Cmd).Start
	}
	return p.Launch
}

// WrapLaunch replaces Launch with a function that is given the previous one.
func (p *Process) WrapLaunch(wrapper func(command *exec.Cmd, launch func(*exec.Cmd) error) error) {
	launch := p.launcher()
	p.Launch = func(command *exec.Cmd) error { return wrapper(command, launch) }
}

func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.command != nil
	}
}

// Wait returns when the process has exited.
func (p *Process) Wait() { <-p.exited }

// ExitState may be called once the process has exited.
func (p *Process) ExitState() *os.ProcessState { return p.command.ProcessState }

func (p *Process) PID() int { return p.command.Process.Pid }

func (p *Process) Signal(signal os.Signal) error { return p.command.Process.Signal(signal) }

// Kill returns when the process has exited.
func (p *Process) Kill() {
	if p.Running() {
		p.Signal(syscall.SIGKILL)
		<-p.exited
	}
}

// Stop shuts the process down in order, and kills it if that takes more than a minute.
func (p *Process) Stop() {
	if p.Running() {
		p.Signal(syscall.SIGTERM)
		select {
		case <-p.exited:
		case <-time.After(time.Minute):
			p.Kill()
		}
	}
}
