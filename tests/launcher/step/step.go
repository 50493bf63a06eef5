// Package step has helpers for steps that must succeed. They panic, which ends the current round
// of a test as not measured.
package step

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// patience limits every wait for a condition.
const patience = time.Minute

func Check(err error) {
	if err != nil {
		panic(err)
	}
}

func Must[T any](value T, err error) T {
	Check(err)
	return value
}

func Run(program string, arguments ...string) {
	if output, err := exec.Command(program, arguments...).CombinedOutput(); err != nil {
		panic(fmt.Errorf("%s failed: %w: %s", program, err, output))
	}
}

func Await(what string, condition func(context.Context) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for !condition(ctx) {
		if ctx.Err() != nil {
			panic("timed out waiting for " + what)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
