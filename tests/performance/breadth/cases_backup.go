// Cases with a backup in a directory or in MinIO.

package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// MinIO's own cost does not count.
var minioGroup = group{name: "minio", n: 8000, needsMinIO: true, configure: withMinIO, fill: fillAndBackUp, cases: own(
	once("backup now", backUpNow).needed(),
	once("backup verify", verifyBackup).offline(),
	once("restore", restoreBackup).offline(),
)}

var namespaceGroup = group{name: "namespace", n: 2000, configure: withBackup, fill: loseNamespace, cases: own(
	writesOnce("restore-namespace of N objects", func(b *bed) {
		b.ctl("backup", "restore-namespace", "shop", "--yes", b.fromBackup())
		expect("the number of objects", b.count(b.Client, configMaps), b.n)
	}),
)}

func (b *bed) backUpTo(url string) {
	b.backupURL = url
	b.cluster.AddFlags("--backup-url=" + url)
}

func withBackup(b *bed) { b.backUpTo("file://" + b.path("backup")) }

func withMinIO(b *bed) {
	const user, secret = "admin", "admin-secret"
	address := fmt.Sprint("127.0.0.1:", launcher.NewPort())
	server := &launcher.Process{Log: b.path("minio.log")}
	step.Check(server.Spawn("env", "HOME="+b.dir, "MINIO_ROOT_USER="+user, "MINIO_ROOT_PASSWORD="+secret,
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off",
		*minio, "server", "--quiet", "--address", address, b.path("minio")))
	b.atEnd(server.Kill)

	mc := filepath.Join(filepath.Dir(*minio), "mc")
	step.Await("MinIO to create a bucket", func(ctx context.Context) bool {
		step.Require(server.Running(), "MinIO has exited, and %s", logEnd(server))
		time.Sleep(200 * time.Millisecond)
		return launcher.Command(ctx, "env", "HOME="+b.dir, "MC_HOST_admin=http://"+user+":"+secret+"@"+address,
			mc, "mb", "--ignore-existing", "admin/backups").Run() == nil
	})

	b.environment = []string{"AWS_ACCESS_KEY_ID=" + user, "AWS_SECRET_ACCESS_KEY=" + secret, "AWS_EC2_METADATA_DISABLED=true"}
	b.backUpTo("s3://backups/prod?endpoint=http://" + address)
}

func (b *bed) fromBackup() string { return "--from=" + b.backupURL }

// awaitBackup returns once the current revision can be restored.
func (b *bed) awaitBackup() {
	current := float64(b.revision())
	b.await("the backup", 100*time.Millisecond, func() bool {
		restorable, _ := b.member.Metric(b.ctx, "oxetcd_backup_revision")
		return restorable >= current
	})
}

// fillAndBackUp leaves all keys in the backup's log, after a full backup of the empty store.
func fillAndBackUp(b *bed) {
	b.awaitBackup()
	twoVersions(b)
	b.awaitBackup()
}

func backUpNow(b *bed) { b.ctl("backup", "now").has("Full backup completed") }

func verifyBackup(b *bed) {
	b.ctl("backup", "verify", b.fromBackup()).has(fmt.Sprint("revision ", b.revision()))
}

func restoreBackup(b *bed) {
	b.utl("restore", b.fromBackup(), "--data-dir="+b.path("restored")).has(fmt.Sprint("revision ", b.revision()))
}

// restoreKeys expects key(0) to be among the keys that the arguments select.
func (b *bed) restoreKeys(args ...string) {
	command := []string{"backup", "restore-keys", "--yes", b.fromBackup(), fmt.Sprint("--revision=", b.store.old)}
	b.ctl(append(command, args...)...)

	b.store.firstValue = b.store.oldValue
	getOne(b)
}

func restoreAllKeys(b *bed) {
	b.restoreKeys("--prefix", prefix)
	expect("the number of keys", b.count(b.Client, prefix), b.n)
}

const configMaps = "/registry/configmaps/shop/"

// loseNamespace creates a Kubernetes namespace with N objects, and deletes it after a full backup.
func loseNamespace(b *bed) {
	const namespace = "/registry/namespaces/shop"
	step.Must(b.Put(b.ctx, "/registry/namespaces/default", `{"metadata":{"name":"default","uid":"a"}}`))
	step.Must(b.Put(b.ctx, namespace, `{"metadata":{"name":"shop","uid":"b"}}`))
	b.putAll(4, b.n, func(at int) clientv3.Op {
		name := input.key(at)
		object := fmt.Sprintf(`{"metadata":{"name":%q,"uid":"%d"},"data":%s}`, name, at, jsonValue(at, input.valueSize))
		return clientv3.OpPut(configMaps+name, object)
	})
	b.awaitBackup()
	backUpNow(b)

	step.Must(b.Put(b.ctx, namespace, `{"metadata":{"name":"shop","uid":"b","deletionTimestamp":"2026-01-31T14:02:11Z"}}`))
	step.Must(b.Delete(b.ctx, configMaps, clientv3.WithPrefix()))
	step.Must(b.Delete(b.ctx, namespace))
	b.awaitBackup()
}
