// How a case runs etcdctl, etcdutl or a member as its command.

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// The exit code of a doctor that has only warnings.
const doctorWarns = 10

// output keeps both ends of what a command prints.
type output struct {
	head, tail []byte
	size       int
}

func (o *output) Write(data []byte) (int, error) {
	const kept = 16 << 10
	o.size += len(data)
	o.head = append(o.head, data[:min(len(data), kept-len(o.head))]...)
	o.tail = append(o.tail, data[max(len(data)-kept, 0):]...)
	o.tail = o.tail[max(len(o.tail)-kept, 0):]
	return len(data), nil
}

func (o *output) has(text string) *output {
	found := bytes.Contains(o.head, []byte(text)) || bytes.Contains(o.tail, []byte(text))
	step.Require(found, "the output lacks %q: %.500q", text, o.head)
	return o
}

func (o *output) hasBytes(least int) *output {
	step.Require(o.size >= least, "the output has %d bytes instead of at least %d: %.500q", o.size, least, o.head)
	return o
}

// linkTools puts the server's tools into the directory. Under their names, oxetcd acts as them.
func (b *bed) linkTools() {
	binary := step.Must(filepath.Abs(b.server.Binary))
	for _, tool := range []string{"etcdctl", "etcdutl"} {
		target := binary
		if b.server.Name == theirs {
			target = filepath.Join(filepath.Dir(binary), tool)
		}
		step.Check(os.Symlink(target, b.path(tool)))
	}
}

// spawnTool gives the command a pipe for its output, as `| jq` does.
func (b *bed) spawnTool(out io.Writer, args ...string) *launcher.Process {
	p := &launcher.Process{Log: b.path("command.log"), Launch: func(command *exec.Cmd) error {
		command.Stdout = out
		command.Env = append(command.Env, "ETCDCTL_ENDPOINTS="+b.member.Address(), "ETCDCTL_COMMAND_TIMEOUT=5m")
		return b.launch(command)
	}}
	step.Check(p.Spawn(args...))
	return p
}

func (b *bed) runTool(tool string, args ...string) *output {
	line := append([]string{b.path(tool)}, args...)
	if b.profile != "" {
		line = slices.Concat(perfRecord(b.profile+".tool"), []string{"--"}, line)
	}

	out := &output{}
	p := b.spawnTool(out, line...)
	defer context.AfterFunc(b.ctx, p.Kill)()
	b.charge(p, p.Wait)
	if code := p.ExitState().ExitCode(); code != 0 && (args[0] != "doctor" || code != doctorWarns) {
		panic(fmt.Errorf("%s %s failed (%v), and %s", tool, strings.Join(args, " "), p.ExitState(), logEnd(p)))
	}
	return out
}

// charge stops the process after the work, and adds its cost to that of the case's commands.
func (b *bed) charge(p *launcher.Process, work func()) {
	peak := watchMemory(p)
	defer func() {
		p.Stop()
		b.command.CPUms += milliseconds(p.ExitState().UserTime() + p.ExitState().SystemTime())
		b.command.PeakMiB = max(b.command.PeakMiB, peak())
	}()
	work()
}

func (b *bed) ctl(args ...string) *output { return b.runTool("etcdctl", args...) }
func (b *bed) utl(args ...string) *output { return b.runTool("etcdutl", args...) }

// ctlPrints returns a case that runs etcdctl, and expects the text in its output.
func ctlPrints(text string, args ...string) func(*bed) {
	return func(b *bed) { b.ctl(args...).has(text) }
}

// startAndStop charges a member's life until it has counted the N keys.
func (b *bed) startAndStop(m *launcher.Member) {
	m.Disconnect()
	step.Check(m.Start())
	b.charge(&m.Process, func() {
		m.AwaitConnection(clientv3.Config{})
		expect("the number of keys", b.count(m.Client, prefix), b.n)
	})
}

// stopMember leaves no server to measure.
func stopMember(b *bed) {
	b.member.Disconnect()
	b.member.Stop()
	b.measured = nil
}
