// The ways in which clients prove who they are.

package main

import (
	"context"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

const password = "secret"

type credentials struct {
	name, title string
	// Each client logs in as a user with its own name.
	logsIn         bool
	onlyGoRestarts bool
}

var allCredentials = []credentials{
	{name: "none", title: "None"},
	{name: "password", title: "Password", logsIn: true},
	{name: "jwt", title: "Password, JWT", logsIn: true, onlyGoRestarts: true},
	{name: "certificate", title: "Certificate", onlyGoRestarts: true},
}

func (tb *testbed) loginFlags() (flags []string) {
	if tb.credentials != (credentials{}) {
		// At the default cost, the logins would take most of the CPU time.
		flags = append(flags, "--bcrypt-cost=8")
	}
	if tb.credentials.name == "jwt" {
		// The certificate's key signs the tokens.
		launcher.Certify(tb.Dir, "root")
		flags = append(flags, "--auth-token=jwt,sign-method=ES256,priv-key="+filepath.Join(tb.Dir, "member.key"))
	}
	return flags
}

// rootConfig returns the default settings of a client, with root's credentials if it needs any.
func (tb *testbed) rootConfig(endpoints ...string) clientv3.Config {
	config := clientv3.Config{Endpoints: endpoints, TLS: tb.ClientConfig.TLS, Logger: zap.NewNop()}
	if tb.logsIn {
		config.Username, config.Password = "root", password
	}
	return config
}

// enableAuth lets the users write the workers' keys and read the feed.
func (tb *testbed) enableAuth(users []string) {
	client := tb.Members[0].Client
	// A call that an election interrupts is repeated, and may then find its work done.
	do := func(call func(context.Context) (any, error)) {
		step.Await("the users to be set up", func(ctx context.Context) bool {
			_, err := call(ctx)
			return err == nil || strings.Contains(err.Error(), "already exists")
		})
	}
	do(func(ctx context.Context) (any, error) { return client.RoleAdd(ctx, "application") })
	for _, prefix := range []string{writesPrefix, feedPrefix} {
		do(func(ctx context.Context) (any, error) {
			return client.RoleGrantPermission(ctx, "application", prefix, clientv3.GetPrefixRangeEnd(prefix),
				clientv3.PermissionType(clientv3.PermReadWrite))
		})
	}
	add := func(user, role string) {
		do(func(ctx context.Context) (any, error) { return client.UserAdd(ctx, user, password) })
		do(func(ctx context.Context) (any, error) { return client.UserGrantRole(ctx, user, role) })
	}
	add("root", "root")
	for _, user := range users {
		add(user, "application")
	}
	step.Await("authentication to be enabled", func(ctx context.Context) bool {
		_, err := client.AuthEnable(ctx)
		return err == nil || strings.Contains(err.Error(), "user name is empty")
	})
}
