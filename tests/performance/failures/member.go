// One member's process and its client.

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type member struct {
	name, url, log       string
	clientPort, peerPort int
	command              []string
	disk                 *disk // Nil unless the event delays its syncs.
	id                   uint64
	client               *clientv3.Client
	process              *os.Process
	exited               chan struct{}
}

// group is the process's group ID, by which the firewall recognizes its connections.
func (m *member) group() uint32 { return uint32(m.peerPort) }

func (m *member) start() {
	log := must(os.OpenFile(m.log, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644))
	defer log.Close()
	command := exec.Command(m.command[0], m.command[1:]...)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: m.group()}}
	if m.disk != nil {
		check(m.disk.start(command))
	} else {
		check(command.Start())
	}
	m.process, m.exited = command.Process, make(chan struct{})
	go func() {
		command.Wait()
		close(m.exited)
	}()
}

// connect waits for the port first, because gRPC would pause for a second after a refusal.
func (m *member) connect(config *tls.Config) {
	await(m.name+" to listen", func(context.Context) bool {
		if !m.running() {
			panic(fmt.Sprintf("%s exited: %s", m.name, must(os.ReadFile(m.log))))
		}
		connection, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", m.clientPort))
		return err == nil && connection.Close() == nil
	})
	// The keepalive settings are those of Kubernetes' API server.
	m.client = must(clientv3.New(clientv3.Config{
		Endpoints: []string{m.url}, TLS: config, Logger: zap.NewNop(),
		DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second,
	}))
}

func (m *member) running() bool {
	select {
	case <-m.exited:
		return false
	default:
		return m.process != nil
	}
}

func (m *member) awaitExit() {
	await(m.name+" to exit", func(context.Context) bool { return !m.running() })
}

func (m *member) kill() {
	if m.running() {
		m.process.Kill()
		<-m.exited
	}
}
