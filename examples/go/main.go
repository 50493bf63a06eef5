// Worker registers a name under a lease, and watches all workers.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const prefix = "/workers/"

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: worker NAME")
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"},
		// A silent member must be left before the lease expires.
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	})
	if err != nil {
		log.Fatal(err)
	}
	// Without a deadline, a call waits for as long as no member runs.
	startup, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	lease, err := client.Grant(startup, 30)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	// The session renews the lease. Its context ends when the lease is lost.
	session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
	if err != nil {
		log.Fatal(err)
	}
	ctx := session.Ctx()

	key := prefix + os.Args[1]
	for {
		txn, err := client.Txn(ctx).
			If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
			Then(clientv3.OpPut(key, "go", clientv3.WithLease(session.Lease()))).
			Commit()
		if err != nil {
			log.Fatal(err)
		}
		if txn.Succeeded {
			break
		}
		fmt.Println("waiting for", key)
		time.Sleep(2 * time.Second)
	}

	var seen int64
	for ctx.Err() == nil {
		seen = follow(clientv3.WithRequireLeader(ctx), client, seen)
		time.Sleep(time.Second)
	}
	log.Fatal("lost the lease")
}

// follow prints the changes after revision seen, and returns where to resume.
func follow(ctx context.Context, client *clientv3.Client, seen int64) int64 {
	if seen == 0 {
		list, err := client.Get(ctx, prefix, clientv3.WithPrefix())
		if err != nil {
			log.Print(err)
			return 0
		}
		for _, kv := range list.Kvs {
			fmt.Println("LIST", string(kv.Key))
		}
		seen = list.Header.Revision
	}
	// The library reconnects by itself, but ends the watch if its member has no leader.
	changes := client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(seen+1))
	for response := range changes {
		if response.CompactRevision != 0 {
			fmt.Println("compacted")
			return 0
		}
		if err := response.Err(); err != nil {
			log.Print(err)
		}
		for _, event := range response.Events {
			fmt.Println(event.Type, string(event.Kv.Key))
			seen = event.Kv.ModRevision
		}
	}
	return seen
}
