package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// restart checks that a lease, a watch and a waiting mutex survive a rolling restart. It prints "ready",
// and its input is closed once every member has restarted.
func restart(endpoints []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := (&env{endpoints: endpoints}).client()
	if err != nil {
		return err
	}
	defer c.Close()
	session, err := concurrency.NewSession(c, concurrency.WithTTL(15))
	if err != nil {
		return err
	}
	defer session.Close()
	held, err := c.Put(ctx, "restart/holder", "")
	if err != nil {
		return err
	}
	events := c.Watch(ctx, "restart/", clientv3.WithPrefix(), clientv3.WithRev(held.Header.Revision+1))
	locked := make(chan error, 1)
	go func() { locked <- concurrency.NewMutex(session, "restart").Lock(ctx) }()
	<-events
	// The client reopens a stream however it ends, so only a bare one shows the status.
	bare, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	if err := bare.Send(&pb.LeaseKeepAliveRequest{ID: int64(session.Lease())}); err != nil {
		return err
	}
	if _, err := bare.Recv(); err != nil {
		return err
	}

	fmt.Println("ready")
	if _, err := io.ReadAll(os.Stdin); err != nil {
		return err
	}

	if _, err := bare.Recv(); status.Code(err) != codes.Unavailable {
		return fmt.Errorf("a keep-alive stream ended with %v, want Unavailable", err)
	}
	renewals, err := c.KeepAlive(ctx, session.Lease())
	if err != nil {
		return err
	}
	if <-renewals == nil || session.Ctx().Err() != nil {
		return errors.New("the session was lost")
	}
	if len(locked) > 0 {
		return fmt.Errorf("the mutex stopped waiting: %v", <-locked)
	}
	if _, err := c.Delete(ctx, "restart/holder"); err != nil {
		return err
	}
	return errors.Join(<-locked, want("events of the release", len((<-events).Events), 1))
}
