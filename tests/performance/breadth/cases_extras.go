// Cases with the commands and the console that only oxetcd has.

package main

import (
	"fmt"
	"net/http"

	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

var extrasGroup = group{name: "extras", n: 8000, configure: withConsoleAndBackup, fill: fillAndBackUp, cases: own(
	reads("get --prefix", linear, 2, func(b *bed) { b.ctlList().has(b.store.firstValue) }),
	reads("get --prefix --rev", linear, 2, func(b *bed) { b.ctlList(revisionFlag(b.store.old)).has(b.store.oldValue) }),
	reads("doctor", linear, 2, ctlPrints("members are serving", "doctor")),
	reads("top", constant, 3, ctlPrints("127.0.0.1", "top")),
	reads("ls of one directory", constant, 3, ctlPrints("items/", "ls", "-l", "/app/")),
	reads("ls of N keys", linear, 2, printsLastKey("ls", prefix)),
	reads("ls -l of N keys", linear, 2, printsLastKey("ls", "-l", prefix)),
	reads("tree", linear, 2, ctlPrints("items", "tree", "/")),
	reads("du", linear, 2, ctlPrints("/app/", "du", "/")),
	reads("history of a key", constant, 3, historyOfFirstKey),
	reads("diff of 100 keys", constant, 2, func(b *bed) {
		b.ctl("diff", revisionFlag(b.store.latest-1), prefix).has(prefix).hasBytes(batch * len(key(0)))
	}),
	once("diff of N keys", func(b *bed) {
		b.ctl("diff", revisionFlag(b.store.old), prefix).has(key(0)).hasBytes(b.n * len(key(0)))
	}),

	reads("console overview", constant, 5, console("overview", "members")),
	reads("console tree, top", constant, 10, console("tree?prefix=/app/", "items")),
	reads("console tree, one page", constant, 10, console("tree?prefix="+prefix, "0000")),
	reads("console search, one step", linear, 10, console("search?text=absent", "{")),
	reads("console key history", constant, 10, func(b *bed) { console("history?key="+key(0), "revision")(b) }),
	reads("console changes", constant, 10, console("changes?after=1&prefix=/other/", "{")),
	reads("ls of N/10 directories", linear, 1, ctlPrints("9/", "ls", "/tenants/")).after(addDirectories).needed(),
	reads("console tree, directories", constant, 5, console("tree?prefix=/tenants/", "9/")),

	once("backup verify, from the log", verifyBackup).offline(),
	once("backup now", backUpNow).needed(),
	once("backup verify", verifyBackup).offline(),
	once("restore", restoreBackup).offline(),
	once("backup history of a key", func(b *bed) {
		b.ctl("backup", "history", key(0), b.fromBackup()).has("created")
	}).offline(),
	writesOnce("restore-keys, one key", func(b *bed) { b.restoreKeys(key(0)) }),
	writesOnce("restore-keys, N changed keys", restoreAllKeys),
	writesOnce("restore-keys, N deleted keys", restoreAllKeys).after(deleteAll),
)}

var bigValueGroup = group{name: "big-value", n: 20_000, maxN: 150_000, fill: rewriteBigValue, cases: own(
	reads("history of a rewritten JSON value of N bytes", linear, 3, historyOfFirstKey),
)}

func withConsole(b *bed) {
	if b.server.Name == ours {
		b.consoleURL = fmt.Sprint("http://127.0.0.1:", launcher.NewPort())
		b.cluster.AddFlags("--listen-console-urls=" + b.consoleURL)
	}
}

func withConsoleAndBackup(b *bed) {
	withConsole(b)
	withBackup(b)
}

// console returns a case that calls the console's API, and expects the text in the response.
func console(path, text string) func(*bed) {
	return func(b *bed) { b.request(http.MethodGet, b.consoleURL+"/api/"+path, "").has(text) }
}

func revisionFlag(revision int64) string { return fmt.Sprint("--rev=", revision) }

func printsLastKey(args ...string) func(*bed) {
	return func(b *bed) { b.ctl(args...).has(input.key(b.n - 1)) }
}

func historyOfFirstKey(b *bed) { b.ctl("history", key(0)).has("created") }

// addDirectories puts three keys into each.
func addDirectories(b *bed) {
	b.putAll(4, b.n/10*3, func(at int) clientv3.Op {
		return clientv3.OpPut(fmt.Sprintf("/tenants/%d/%d", at/3, at%30), "v")
	})
	b.awaitBackup()
}

func deleteAll(b *bed) {
	step.Must(b.Delete(b.ctx, prefix, clientv3.WithPrefix()))
	b.awaitBackup()
}

func rewriteBigValue(b *bed) {
	b.putFirst(b.Client, jsonValue(1, b.n))
	b.putFirst(b.Client, jsonValue(2, b.n))
}
