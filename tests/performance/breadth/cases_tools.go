// Cases with the commands that etcd's tools have too.

package main

import (
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"oxetcd/tests/launcher/step"
)

var ctlGroup = group{name: "ctl", n: 4000, fill: oneVersion, cases: []testCase{
	reads("version", constant, 10, ctlPrints("etcdctl version", "version")).offline(),
	reads("get one key", constant, 10, func(b *bed) { b.ctl("get", key(0)).has(b.store.firstValue) }),
	reads("endpoint health", constant, 10, ctlPrints("is healthy", "endpoint", "health")),
	reads("get prefix", linear, 3, func(b *bed) { b.ctlList().has(key(b.n - 1)) }),
	reads("get prefix --keys-only", linear, 3, func(b *bed) {
		b.ctl("get", "--prefix", prefix, "--keys-only").has(key(b.n - 1))
	}),
	reads("get prefix --hex", linear, 2, func(b *bed) { b.ctlList("--hex").has(`\x2f\x61\x70\x70`) }),
	reads("get prefix -w json", linear, 3, func(b *bed) { b.ctlList("-w", "json").has(base64Of(key(b.n - 1))) }),
	reads("get prefix -w fields", linear, 2, func(b *bed) { b.ctlList("-w", "fields").has(key(b.n - 1)) }),
	reads("get prefix -w protobuf", linear, 3, func(b *bed) { b.ctlList("-w", "protobuf").has(key(b.n - 1)) }),
	once("make-mirror", mirror),
	reads("snapshot save", linear, 3, saveSnapshot),
}}

var utlGroup = group{name: "utl", n: 8000, fill: saveAndStop, cases: slices.Concat(
	[]testCase{
		reads("snapshot status", linear, 3, func(b *bed) {
			b.utl("snapshot", "status", b.snapshotFile(), "-w", "json").has(fmt.Sprint(`"revision":`, b.store.latest))
		}),
		once("snapshot restore", restoreSnapshot).needed(),
		once("first start after the restore", func(b *bed) { b.startAndStop(b.restored) }),
		once("defrag", onDataDir("defrag")),
		once("hashkv", func(b *bed) { b.utl("hashkv", b.snapshotFile()).has(fmt.Sprint(", ", b.store.latest, ",")) }),
	},
	own(
		once("check", onDataDir("check")),
		once("export", onDataDir("export")).needed(),
	),
	[]testCase{once("start on etcd's directory", func(b *bed) { b.startAndStop(b.member) })},
)}

// ctlList prints the N keys with their values.
func (b *bed) ctlList(args ...string) *output {
	return b.ctl(append([]string{"get", "--prefix", prefix}, args...)...).hasBytes(b.n * input.valueSize * 9 / 10)
}

// mirror copies only the keys up to a power of ten, because etcd's command writes one at a time.
func mirror(b *bed) {
	count := int(math.Pow10(len(fmt.Sprint(b.n)) - 1))
	part := commonPrefix(key(0), key(count-1))
	cluster := b.newCluster("mirror", 1)
	cluster.Found()
	cluster.AwaitService()
	target := cluster.Members[0]
	defer target.Halt()

	command := b.spawnTool(&output{}, b.path("etcdctl"), "make-mirror", "--prefix="+part, target.Address())
	b.charge(command, func() {
		b.await("the copy", 100*time.Millisecond, func() bool {
			step.Require(command.Running(), "make-mirror has exited, and %s", logEnd(command))
			return b.count(target.Client, part) == count
		})
	})
}

func commonPrefix(left, right string) string {
	length := 0
	for length < min(len(left), len(right)) && left[length] == right[length] {
		length++
	}
	return left[:length]
}

func (b *bed) snapshotFile() string { return b.path("saved.db") }

func saveSnapshot(b *bed) {
	b.ctl("snapshot", "save", b.snapshotFile())
	size := step.Must(os.Stat(b.snapshotFile())).Size()
	step.Require(size > int64(b.n*input.valueSize), "the snapshot has only %d bytes", size)
}

func saveAndStop(b *bed) {
	oneVersion(b)
	b.store.latest = b.revision()
	saveSnapshot(b)
	stopMember(b)
}

func restoreSnapshot(b *bed) {
	b.restored = b.newCluster("restored", 1).Members[0]
	b.utl(append([]string{"snapshot", "restore", b.snapshotFile()}, b.restored.Identity()...)...)
}

func onDataDir(command string) func(*bed) {
	return func(b *bed) { b.utl(command, "--data-dir="+b.member.Data) }
}
