// The worker for etcd's Go client, which is this program with one argument. `worker.go` has the protocol.

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

const goWorkerArgument = "go-worker"

type goClient struct {
	*clientv3.Client
	deadline time.Duration
}

func goWorker() {
	clients := map[string]*goClient{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		switch c := clients[words[1]]; words[0] {
		case "connect":
			c = &goClient{deadline: step.Must(time.ParseDuration(words[3] + "ms"))}
			clients[words[1]] = c
			c.connect(words[1], strings.Split(words[2], ","))
			go c.keepAlive(words[1], step.Must(strconv.ParseInt(words[4], 10, 64)))
		case "put":
			go c.put(words[2])
		case "watch":
			go c.watch(words[2])
		}
	}
}

func (c *goClient) connect(name string, endpoints []string) {
	// The timeout also limits the wait for a lease's first renewal.
	config := clientv3.Config{Endpoints: endpoints, DialTimeout: 30 * time.Second}
	if password := os.Getenv("PASSWORD"); password != "" {
		config.Username, config.Password = name, password
	}
	if dir := os.Getenv("CERTIFICATES"); dir != "" {
		files := transport.TLSInfo{TrustedCAFile: dir + "/ca.crt", CertFile: dir + "/member.crt", KeyFile: dir + "/member.key"}
		config.TLS = step.Must(files.ClientConfig())
	}
	step.Await(name+" to log in", func(context.Context) bool {
		var err error
		c.Client, err = clientv3.New(config)
		return err == nil
	})
}

func (c *goClient) keepAlive(name string, ttl int64) {
	lease := step.Must(c.Grant(context.Background(), ttl))
	for range step.Must(c.KeepAlive(context.Background(), lease.ID)) {
		fmt.Println("renewed", name)
	}
	fmt.Println("lost", name, "the channel was closed")
}

func (c *goClient) put(key string) {
	ctx := context.Background()
	if c.deadline > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.deadline)
		defer cancel()
	}
	if _, err := c.Put(ctx, key, ""); err != nil {
		fmt.Println("failed", key, err)
	} else {
		fmt.Println("wrote", key)
	}
}

func (c *goClient) watch(name string) {
	var err error
	// Like a client's first watch, each opens a stream, which begins with a login.
	for response := range clientv3.NewWatcher(c.Client).Watch(context.Background(), feedPrefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		for _, event := range response.Events {
			fmt.Println("event", name, event.Kv.ModRevision)
		}
		err = response.Err()
	}
	fmt.Println("ended", name, err)
}
