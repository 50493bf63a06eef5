// Package fault injects faults into the links, disks and processes of members, for a program that
// has called launcher.Isolate. Each fault counts the evidence that it has struck, and its Scope
// fails if there is none.
package fault

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"oxetcd/tests/launcher"
	"oxetcd/tests/launcher/step"
)

// ErrMissed means that a test proved nothing, because its fault had no effect.
var ErrMissed = errors.New("the fault never struck")

// An Injector creates the faults of one Scope. It and its faults are for one goroutine at a time.
type Injector struct {
	faults   []*Fault
	cleanups []func()
}

// Scope runs the work, and then ends its faults. It panics with ErrMissed unless all have struck.
// A panic of the work takes precedence.
func Scope(work func(*Injector)) {
	step.Require(launcher.IsIsolated(), "faults need the namespaces of launcher.Isolate")
	in := &Injector{}
	err := step.Try(func() { work(in) })

	err = cmp.Or(err, step.Try(in.Heal))
	for _, cleanup := range slices.Backward(in.cleanups) {
		err = cmp.Or(err, step.Try(cleanup))
	}
	step.Check(err)
}

// Heal calls End for every fault so far.
func (in *Injector) Heal() {
	var failures []error
	for _, f := range slices.Backward(in.faults) {
		failures = append(failures, step.Try(f.End))
	}
	step.Check(errors.Join(failures...))
}

// begin records a fault that is in effect. The evidence says what `count` counts.
func (in *Injector) begin(evidence string, count func() int, undo func()) *Fault {
	f := &Fault{evidence, count, sync.OnceFunc(undo)}
	in.faults = append(in.faults, f)
	return f
}

func (in *Injector) atEnd(cleanup func()) { in.cleanups = append(in.cleanups, cleanup) }

// A Fault lasts until End is called or its Scope ends.
type Fault struct {
	evidence string
	count    func() int
	undo     func()
}

// Strikes counts the evidence, such as dropped packets.
func (f *Fault) Strikes() int { return f.count() }

func (f *Fault) String() string { return fmt.Sprint(f.evidence, ": ", f.Strikes()) }

// Await returns once the fault has struck.
func (f *Fault) Await() {
	for deadline := time.Now().Add(step.Patience); f.Strikes() == 0 && time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
	}
	f.requireStrike()
}

// End undoes the fault, and panics with ErrMissed if it never struck. It may be called again.
func (f *Fault) End() {
	defer f.undo()
	strikes := f.Strikes()
	f.count = func() int { return strikes }
	f.requireStrike()
}

func (f *Fault) requireStrike() {
	step.Require(f.Strikes() > 0, "%w: no %s", ErrMissed, f.evidence)
}

// A tally is evidence that this program collects itself.
type tally struct{ atomic.Int64 }

func (t *tally) count() int { return int(t.Load()) }

// sum adds up the numbers that follow a label in the kernel's statistics.
func sum(label, statistics string) (total int) {
	for _, match := range regexp.MustCompile(`\b`+label+` (\d+)`).FindAllStringSubmatch(statistics, -1) {
		total += step.Must(strconv.Atoi(match[1]))
	}
	return total
}
