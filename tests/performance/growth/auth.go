// The dimensions of a member with authentication.

package main

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

const (
	// The name of the ordinary user and of its role, which may use the prefix nodes.
	application = "application"
	password    = "password"
	readWrite   = clientv3.PermissionType(clientv3.PermReadWrite)
)

// The default cost of bcrypt would hide all others.
var authFlags = []string{"--bcrypt-cost=4", fmt.Sprint("--auth-token-ttl=", patience.Seconds())}

var userPut = operation{"put", constant, repeated(func(m *member) { step.Must(m.user.Put(m.ctx, nodeKey(0), "value")) })}

var authDimensions = []dimension{
	{name: "users", n: 50, flags: authFlags, fill: withAuth(nTimes(addUser)), operations: []operation{
		userPut,
		{"add and delete a user with a role", constant, repeated(cycleUser)},
	}},
	// A role is stored as one row with all its permissions.
	{name: "permissions", n: 50, flags: authFlags, fill: withAuth(nTimes(addPermission)), operations: []operation{
		userPut,
		{"grant and revoke", linear, repeated(cyclePermission)},
	}},
	{name: "tokens", n: 100, flags: authFlags, fill: withAuth(nTimes(func(m *member, _ int) { logIn(m) })), operations: []operation{
		userPut,
		{"login", constant, repeated(logIn)},
	}},
	// The user needs the permission to write every key of the lease.
	{name: "user-lease-keys", n: 1000, flags: authFlags, fill: withAuth(addSharedLease), operations: []operation{
		{"put with the lease", linear, repeated(putWithSharedLease)},
	}},
}

// withAuth enables authentication before it fills the member, whose own client then acts as root.
func withAuth(fill func(*member)) func(*member) {
	return func(m *member) {
		for _, name := range []string{"root", application} {
			step.Must(m.Client.UserAdd(m.ctx, name, password))
			addOwnRole(m, name)
		}
		step.Must(m.Client.AuthEnable(m.ctx))
		m.Disconnect()
		step.Check(m.Connect(clientv3.Config{Username: "root", Password: password}))

		fill(m)
		m.user = m.connect(m.ctx, clientv3.Config{Username: application, Password: password})
	}
}

func addOwnRole(m *member, user string) {
	step.Must(m.Client.RoleAdd(m.ctx, user))
	step.Must(m.Client.RoleGrantPermission(m.ctx, user, nodes, clientv3.GetPrefixRangeEnd(nodes), readWrite))
	step.Must(m.Client.UserGrantRole(m.ctx, user, user))
}

func userName(number int) string { return fmt.Sprint("user", number) }

func addUser(m *member, number int) {
	step.Must(m.Client.UserAddWithOptions(m.ctx, userName(number), "", &clientv3.UserAddOptions{NoPassword: true}))
	addOwnRole(m, userName(number))
}

func cycleUser(m *member) {
	addUser(m, m.n)
	step.Must(m.Client.UserDelete(m.ctx, userName(m.n)))
	step.Must(m.Client.RoleDelete(m.ctx, userName(m.n)))
}

func addPermission(m *member, number int) {
	step.Must(m.Client.RoleGrantPermission(m.ctx, application, tenantKey(number), "", readWrite))
}

func cyclePermission(m *member) {
	addPermission(m, m.n)
	step.Must(m.user.Get(m.ctx, tenantKey(m.n)))
	step.Must(m.Client.RoleRevokePermission(m.ctx, application, tenantKey(m.n), ""))
}

func logIn(m *member) { step.Must(m.Client.Authenticate(m.ctx, application, password)) }

func addSharedLease(m *member) {
	m.lease = m.grant()
	m.load(0, m.n, batch, putter(nodeKey, clientv3.WithLease(m.lease)))
}

func putWithSharedLease(m *member) {
	step.Must(m.user.Put(m.ctx, nodeKey(0), "value", clientv3.WithLease(m.lease)))
}
