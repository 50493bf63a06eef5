// Cases that read a snapshot without a member, and that export and import keys.

package main

import (
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

var filesGroup = group{name: "files", n: 8000, fill: fillAndExport, cases: own(
	reads("get --prefix", linear, 2, func(b *bed) { b.ctlList().has(b.store.firstValue) }),
	reads("export as YAML", linear, 2, printsLastKey("export", prefix)),
	reads("export as JSON", linear, 2, printsLastKey("export", prefix, "-w", "json")),
	reads("one key of a snapshot", linear, 2, func(b *bed) {
		b.ctl("get", key(0), b.fromSnapshot()).has(b.store.firstValue)
	}).offline(),
	reads("du of a snapshot", linear, 2, func(b *bed) { b.ctl("du", "/", b.fromSnapshot()).has("/app/") }).offline(),
	reads("diff of a snapshot", linear, 2, func(b *bed) {
		b.ctl("diff", prefix, b.fromSnapshot()).has("0 added, 0 removed, 0 changed")
	}),
	reads("import of N equal keys", linear, 2, func(b *bed) { b.ctl("import", b.path("yaml"), "--yes") }),
	writesOnce("put of N keys, one by one", putEach).after(deleteKeys),
	writesOnce("import of N keys from YAML", importKeys("yaml")).after(deleteKeys),
	writesOnce("import of N keys from JSON", importKeys("json")).after(deleteKeys),
)}

func (b *bed) fromSnapshot() string { return "--from=" + b.snapshotFile() }

// fillAndExport saves a snapshot, and an export in a file with the name of its format.
func fillAndExport(b *bed) {
	oneVersion(b)
	if b.server.Name != ours {
		return
	}
	saveSnapshot(b)
	for _, format := range []string{"yaml", "json"} {
		file := step.Must(os.Create(b.path(format)))
		b.spawnTool(file, b.path("etcdctl"), "export", prefix, "-w", format).Wait()
		step.Check(file.Close())
	}
}

func deleteKeys(b *bed) { step.Must(b.Delete(b.ctx, prefix, clientv3.WithPrefix())) }

func putEach(b *bed) {
	step.Parallel(64, b.n, func(at int) { step.Must(b.Put(b.ctx, key(at), b.store.firstValue)) })
}

func importKeys(format string) func(*bed) {
	return func(b *bed) {
		b.ctl("import", b.path(format), "--yes")
		expect("the number of keys", b.count(b.Client, prefix), b.n)
	}
}
