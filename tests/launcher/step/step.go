// Package step has helpers for steps that must succeed. They panic, which ends the current round
// of a test as not measured.
package step

import (
	"context"
	"fmt"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"
)

// Patience limits every wait for a condition.
const Patience = time.Minute

func Check(err error) {
	if err != nil {
		panic(err)
	}
}

func Must[T any](value T, err error) T {
	Check(err)
	return value
}

func Require(holds bool, format string, args ...any) {
	if !holds {
		panic(fmt.Errorf(format, args...))
	}
}

// Try returns the panic of a failed step as an error.
func Try(work func()) (err error) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case error:
			err = cause
		default:
			err = fmt.Errorf("%v", cause)
		}
	}()
	work()
	return nil
}

// Parallel calls work for 0 to count-1, and stops at the first error.
func Parallel(workers, count int, work func(int)) {
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for n := int(next.Add(1)); n <= count && failure.Load() == nil; n = int(next.Add(1)) {
				if err := Try(func() { work(n - 1) }); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	running.Wait()
	if err := failure.Load(); err != nil {
		panic(*err)
	}
}

// Run returns the program's output.
func Run(program string, arguments ...string) string {
	output, err := exec.Command(program, arguments...).CombinedOutput()
	Require(err == nil, "%s failed: %w: %s", program, err, output)
	return string(output)
}

func Await(what string, condition func(context.Context) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	for !condition(ctx) {
		if ctx.Err() != nil {
			panic("timed out waiting for " + what)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Sleep returns false if the context has ended.
func Sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return ctx.Err() == nil
}
