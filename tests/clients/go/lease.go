package main

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func leases(e *env) error {
	began := time.Now()
	lease, err := e.c.Grant(e.ctx, 1000)
	if err != nil {
		return err
	}
	for _, key := range []string{"a", "b"} {
		if _, err := e.c.Put(e.ctx, e.p+key, "", clientv3.WithLease(lease.ID)); err != nil {
			return err
		}
	}
	if err := e.settle(); err != nil {
		return err
	}
	left, err := e.c.TimeToLive(e.ctx, lease.ID, clientv3.WithAttachedKeys())
	if err != nil {
		return err
	}
	passed := int64(time.Since(began).Seconds()) + 1
	all, err := e.c.Leases(e.ctx)
	if err != nil {
		return err
	}
	known := false
	for _, one := range all.Leases {
		known = known || one.ID == lease.ID
	}
	_, noLease := e.c.Put(e.ctx, e.p+"c", "", clientv3.WithLease(12345))
	if _, err := e.c.Revoke(e.ctx, lease.ID); err != nil {
		return err
	}
	_, revoked := e.c.Revoke(e.ctx, lease.ID)
	gone, err := e.c.Get(e.ctx, e.p, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	if err := e.settle(); err != nil {
		return err
	}
	after, err := e.c.TimeToLive(e.ctx, lease.ID)
	if err != nil {
		return err
	}
	_, again := e.c.KeepAliveOnce(e.ctx, lease.ID)
	return errors.Join(
		want("granted", left.GrantedTTL, 1000),
		// An election adds the election timeout.
		want("left", left.TTL >= 1000-passed && left.TTL <= 1005, true),
		want("attached", len(left.Keys), 2),
		want("attached key", min(string(left.Keys[0]), string(left.Keys[1])), e.p+"a"),
		want("listed", known, true),
		wantErr("no lease", noLease, rpctypes.ErrLeaseNotFound),
		wantErr("revoked twice", revoked, rpctypes.ErrLeaseNotFound),
		want("keys of a revoked lease", len(gone.Kvs), 0),
		want("time to live of a revoked lease", after.TTL, -1),
		wantErr("kept alive once", again, rpctypes.ErrLeaseNotFound),
	)
}

func keepAlive(e *env) error {
	// The client renews at once, and then after each third of the TTL.
	const ttl = 12
	lease, err := e.c.Grant(e.ctx, ttl)
	if err != nil {
		return err
	}
	if err := e.settle(); err != nil {
		return err
	}
	answers, err := e.c.KeepAlive(e.ctx, lease.ID)
	if err != nil {
		return err
	}
	for range 2 {
		answer, ok := <-answers
		if !ok {
			return errors.New("the lease was not kept alive")
		}
		if err := want("TTL", answer.TTL, ttl); err != nil {
			return err
		}
	}
	once, err := e.c.KeepAliveOnce(e.ctx, lease.ID)
	if err != nil {
		return err
	}
	if _, err := e.c.Revoke(e.ctx, lease.ID); err != nil {
		return err
	}
	// The next renewal finds the lease gone, and closes the channel.
	for range answers {
	}
	return errors.Join(e.ctx.Err(), want("TTL of one renewal", once.TTL, ttl))
}

// manyLeases takes up all leases at once, as a client does that has lost its connection, and writes and
// watches on the same connection meanwhile. It leaves the leases to expire, which saves time.
func manyLeases(e *env) error {
	// So many small messages exceed the default limit of the server's HTTP/2 library, which ends the connection.
	const count, workers, ttl = 10_000, 250, 3600
	ids, failures := make([]clientv3.LeaseID, count), make([]error, workers)
	var granting sync.WaitGroup
	for worker := range workers {
		granting.Go(func() {
			for i := worker; i < count; i += workers {
				lease, err := e.c.Grant(e.ctx, ttl)
				if err != nil {
					failures[worker] = err
					return
				}
				ids[i] = lease.ID
			}
		})
	}
	granting.Wait()
	if err := cmp.Or(failures...); err != nil {
		return err
	}
	if err := e.settle(); err != nil {
		return err
	}
	start, err := e.c.Get(e.ctx, e.p)
	if err != nil {
		return err
	}
	events := e.c.Watch(e.ctx, e.p+"a", clientv3.WithRev(start.Header.Revision+1))
	var unanswered []<-chan *clientv3.LeaseKeepAliveResponse
	for _, id := range ids {
		answers, err := e.c.KeepAlive(e.ctx, id)
		if err != nil {
			return err
		}
		unanswered = append(unanswered, answers)
	}
	for len(unanswered) > 0 {
		select {
		case answer := <-unanswered[0]:
			if answer == nil || answer.TTL != ttl {
				return fmt.Errorf("a lease was not kept alive: got %v", answer)
			}
			unanswered = unanswered[1:]
		default:
			if err := e.put("a", ""); err != nil {
				return fmt.Errorf("put with %d renewals unanswered: %w", len(unanswered), err)
			}
			if err := want("events of a put", len((<-events).Events), 1); err != nil {
				return err
			}
		}
	}
	all, err := e.c.Leases(e.ctx)
	if err != nil {
		return err
	}
	gone := map[clientv3.LeaseID]bool{}
	for _, id := range ids {
		gone[id] = true
	}
	for _, lease := range all.Leases {
		delete(gone, lease.ID)
	}
	return want("leases gone from the server", len(gone), 0)
}

func expiry(e *env) error {
	began := time.Now()
	lease, err := e.c.Grant(e.ctx, 1)
	if err != nil {
		return err
	}
	isDue := func() bool { return time.Since(began) >= time.Duration(lease.TTL)*time.Second }
	put, err := e.c.Put(e.ctx, e.p+"a", "", clientv3.WithLease(lease.ID))
	if errors.Is(err, rpctypes.ErrLeaseNotFound) && isDue() {
		// The lease has expired before the put arrived.
		return expiry(e)
	}
	if err != nil {
		return err
	}
	events := e.c.Watch(e.ctx, e.p+"a", clientv3.WithRev(put.Header.Revision+1))
	response := <-events
	if err := response.Err(); err != nil || len(response.Events) != 1 {
		return errors.Join(err, errors.New("no event of the expiry"))
	}
	return errors.Join(
		want("kind", response.Events[0].Type, clientv3.EventTypeDelete),
		want("not before its time", isDue(), true),
	)
}
