// Cases with authentication.

package main

import (
	"fmt"
	"path/filepath"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const (
	password   = "password"
	cheapLogin = "--bcrypt-cost=4"
)

var authGroups = []group{
	{name: "password", fill: enableAuth, cases: []testCase{
		writes("add a user", constant, 8, func(b *bed) {
			b.users++
			step.Must(b.UserAdd(b.ctx, fmt.Sprint("user", b.users), password))
		}).needed(),
		// This has as many calls as the previous case.
		writes("first login", constant, 8, func(b *bed) {
			b.logIn(fmt.Sprint("user", b.users))
			b.users--
		}),
		reads("login", constant, 8, logIn),
		reads("get", constant, 300, getAsUser),
	}},
	jwtGroup("RS256", launcher.RSA),
	jwtGroup("ES256", launcher.ECDSA),
	{name: "roles", n: 50, configure: withFlags(cheapLogin), fill: manyRoles, cases: []testCase{
		reads("get", constant, 300, getAsUser),
		writes("put", constant, 500, func(b *bed) { b.putFirst(b.user, "v") }),
		reads("txn of 100 gets", constant, 100, func(b *bed) {
			gets := times(100, func(int) clientv3.Op { return clientv3.OpGet(key(0)) })
			b.expectFirst(step.Must(b.user.Txn(b.ctx).Then(gets...).Commit()).Responses[99].GetResponseRange().Kvs, 1)
		}),
		reads("get as root", constant, 300, getOne),
		reads("list roles", linear, 100, func(b *bed) {
			expect("the number of roles", len(step.Must(b.RoleList(b.ctx)).Roles), b.n+2)
		}),
		writes("change a permission, then get", linear, 50, func(b *bed) {
			b.permit(role(0), key(0))
			getAsUser(b)
		}),
	}},
}

func jwtGroup(method string, keyType launcher.KeyType) group {
	configure := func(b *bed) {
		keyType.Certify(b.dir, "signer")
		private := filepath.Join(b.dir, "member.key")
		b.cluster.AddFlags(cheapLogin, "--auth-token=jwt,priv-key="+private+",sign-method="+method)
	}
	return group{name: "jwt-" + method, configure: configure, fill: enableAuth, cases: []testCase{
		reads("login", constant, 50, logIn),
		reads("get", constant, 300, getAsUser),
	}}
}

func role(number int) string { return fmt.Sprint("role", number) }

func (b *bed) permit(role, prefix string) {
	both := clientv3.PermissionType(clientv3.PermReadWrite)
	step.Must(b.RoleGrantPermission(b.ctx, role, prefix, clientv3.GetPrefixRangeEnd(prefix), both))
}

// enableAuth logs the client in as root, and b.user as a user who may use the prefix.
func enableAuth(b *bed) {
	putOne(b)
	for _, name := range []string{"root", "app"} {
		step.Must(b.UserAdd(b.ctx, name, password))
		step.Must(b.RoleAdd(b.ctx, name))
		step.Must(b.UserGrantRole(b.ctx, name, name))
	}
	b.permit("app", prefix)
	step.Must(b.AuthEnable(b.ctx))

	b.Client = b.connect(clientv3.Config{Username: "root", Password: password})
	b.user = b.connect(clientv3.Config{Username: "app", Password: password})
}

// manyRoles gives the user N more roles with four prefixes each.
func manyRoles(b *bed) {
	enableAuth(b)
	step.Parallel(16, b.n, func(number int) {
		step.Must(b.RoleAdd(b.ctx, role(number)))
		for at := range 4 {
			b.permit(role(number), fmt.Sprintf("/a%d/%d/", number, at))
		}
		step.Must(b.UserGrantRole(b.ctx, "app", role(number)))
	})
}

func (b *bed) logIn(user string) {
	step.Require(step.Must(b.Authenticate(b.ctx, user, password)).Token != "", "the token is empty")
}

func logIn(b *bed)     { b.logIn("app") }
func getAsUser(b *bed) { b.getFirst(b.user) }
