// The worker processes, one for each library, and the record of what they report.
//
// A worker obeys these lines on its input, without waiting for the server, and exits when it ends:
//
//	connect CLIENT URL,URL.. DEADLINE TTL   Create a client, and keep a lease of TTL seconds alive.
//	                                        Its writes time out after DEADLINE ms, or never for 0.
//	put CLIENT KEY                          Call the library's put once.
//	watch CLIENT WATCH                      Watch the prefix feed/ from revision 1.
//
// It prints what the library tells the application:
//
//	renewed CLIENT          lost CLIENT ERROR
//	wrote KEY               failed KEY ERROR
//	event WATCH REVISION    ended WATCH ERROR
//
// If PASSWORD is set, each client logs in under its own name.

package main

import (
	"bufio"
	"context"
	"embed"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

//go:embed workers
var workerSources embed.FS

type library struct {
	name, title string
	// command returns the worker's command line, given the directories of the libraries and of its source.
	command func(peers, sources string) []string
}

var libraries = []library{
	{"go", "Go", func(_, _ string) []string { return []string{step.Must(os.Executable()), goWorkerArgument} }},
	{"jetcd", "jetcd", func(peers, sources string) []string {
		jars := string(step.Must(os.ReadFile(peers + "/jetcd-classpath")))
		// These options save CPU time in a short run.
		return []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", jars, sources + "/Worker.java"}
	}},
	{"node", "Node", func(peers, sources string) []string {
		return []string{"env", "NODE_PATH=" + peers + "/node/node_modules", "node", sources + "/worker.js"}
	}},
	{"python", "Python", func(peers, sources string) []string {
		return []string{"env", "PYTHONPATH=" + peers + "/python", "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION=python",
			"python3", sources + "/worker.py"}
	}},
}

type client struct {
	name string
	// When its lease was last renewed, and when its latest successful write was ordered.
	renewed, wrote time.Time
	// lost is the error with which the library gave up the lease.
	lost string
}

type write struct {
	client            *client
	ordered, answered time.Time
	succeeded         bool
}

type watch struct {
	seen   map[int64]bool
	latest int64
	// ended is the error with which the library gave up the watch.
	ended string
}

type worker struct {
	library
	process *exec.Cmd
	input   io.Writer
	// The log has the worker's error output, and its reports of errors.
	log *os.File

	mutex   sync.Mutex
	exited  bool
	clients map[string]*client
	writes  map[string]*write
	watches map[string]*watch
	// The keys of new writes end with this, so that a fault can recognize them.
	mark string
}

func startWorker(l library, logPath string, environment []string) *worker {
	w := &worker{library: l, clients: map[string]*client{}, writes: map[string]*write{}, watches: map[string]*watch{}}
	w.log = step.Must(os.OpenFile(logPath, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o644))
	w.process = launcher.Command(context.Background(), l.command(step.Must(filepath.Abs(*peers)), filepath.Join(work, "workers"))...)
	w.process.Env = append(w.process.Env, environment...)
	w.process.Stderr = w.log
	w.input = step.Must(w.process.StdinPipe())
	output := bufio.NewScanner(step.Must(w.process.StdoutPipe()))
	step.Check(w.process.Start())
	go func() {
		for output.Scan() {
			w.record(output.Text())
		}
		w.mutex.Lock()
		defer w.mutex.Unlock()
		w.exited = true
	}()
	return w
}

func (w *worker) record(line string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	kind, rest, _ := strings.Cut(line, " ")
	name, detail, _ := strings.Cut(rest, " ")
	switch kind {
	case "renewed":
		w.clients[name].renewed = time.Now()
		return
	case "wrote":
		write := w.writes[name]
		write.answered = time.Now()
		write.succeeded = true
		if write.ordered.After(write.client.wrote) {
			write.client.wrote = write.ordered
		}
		return
	case "event":
		watch := w.watches[name]
		revision := step.Must(strconv.ParseInt(detail, 10, 64))
		watch.seen[revision] = true
		watch.latest = max(watch.latest, revision)
		return
	case "failed":
		w.writes[name].answered = time.Now()
	case "lost":
		w.clients[name].lost = "lease lost: " + detail
	case "ended":
		// A library may report the end again, without its cause.
		if w.watches[name].ended == "" {
			w.watches[name].ended = "watch ended: " + detail
		}
	}
	fmt.Fprintln(w.log, time.Now().Format("15:04:05.000"), line)
}

// order sends a line. If the worker has exited, `holds` reports that.
func (w *worker) order(words ...any) { fmt.Fprintln(w.input, words...) }

func (w *worker) connect(name string, endpoints []string, deadline, ttl time.Duration) {
	w.mutex.Lock()
	w.clients[name] = &client{name: name}
	w.mutex.Unlock()
	w.order("connect", name, strings.Join(endpoints, ","), deadline.Milliseconds(), ttl.Seconds())
}

// put writes a new key, whose version then shows how often the write was applied.
func (w *worker) put(client string) {
	w.mutex.Lock()
	key := fmt.Sprint(writesPrefix, client, "/", len(w.writes), w.mark)
	w.writes[key] = &write{client: w.clients[client], ordered: time.Now()}
	w.mutex.Unlock()
	w.order("put", client, key)
}

func (w *worker) watch(client string) {
	w.mutex.Lock()
	name := fmt.Sprint(client, "/", len(w.watches))
	w.watches[name] = &watch{seen: map[int64]bool{}}
	w.mutex.Unlock()
	w.order("watch", client, name)
}

// holds evaluates a condition on the worker's record. It panics if the worker has exited.
func (w *worker) holds(condition func(*worker) bool) bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.exited {
		panic(fmt.Sprintf("the %s worker exited: %s", w.name, step.Must(os.ReadFile(w.log.Name()))))
	}
	return condition(w)
}

func (w *worker) close() {
	w.process.Process.Kill()
	w.process.Wait()
	w.log.Close()
}
