// Cases that measure a proxy's process, and not the member behind it.

package main

import (
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

var proxyGroups = []group{proxyGroup("grpc-proxy"), proxyGroup("gateway")}

// A proxy has no backend, so no case waits for a commit.
func proxyGroup(kind string) group {
	serializable := clientv3.WithSerializable()
	readAll := func(b *bed) {
		step.Parallel(8, b.n, func(at int) { step.Must(b.Get(b.ctx, key(at), serializable)) })
	}
	fill := func(b *bed) {
		b.fill(10*b.n, value)
		b.startProxy(kind)
	}

	return group{name: kind, n: 100, fill: fill, cases: []testCase{
		reads("get", constant, 300, getOne),
		reads("serializable get", constant, 300, func(b *bed) { b.getFirst(b.Client, serializable) }),
		reads("list of 10N", linear, 30, func(b *bed) { b.expectFirst(b.list(10*b.n), 10*b.n) }),
		reads("serializable list of 10N", linear, 30, func(b *bed) { b.expectFirst(b.list(10*b.n, serializable), 10*b.n) }),
		reads("put beside N cached reads", constant, 200, putOne).after(readAll),
		reads("event for N streams", linear, 100, notifyAll).after(watchers(ownStream, firstKey)),
		// etcd's proxy may not respond to a second stream for the same leases until they are due.
		reads("renew N leases", linear, 0, renewAll).after(grantAll),
	}}
}

func (b *bed) startProxy(kind string) {
	proxy := b.newCluster("proxy", 1).Members[0]
	args := []string{proxy.Program[0], kind, "start", "--endpoints=" + b.member.Address(), "--listen-addr=" + proxy.Address()}
	if kind == "grpc-proxy" {
		args = append(args, "--data-dir="+proxy.Data)
	}
	step.Check(proxy.Spawn(args...))
	proxy.AwaitConnection(clientv3.Config{})

	b.Client = proxy.Client
	b.measured = []*launcher.Process{&proxy.Process}
}
