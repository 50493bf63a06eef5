// Helpers for steps that must succeed. They panic, which ends the current round as not measured.

package main

import (
	"context"
	"fmt"
	"os/exec"
	"time"
)

// patience limits every wait for a condition.
const patience = time.Minute

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func run(program string, arguments ...string) {
	if output, err := exec.Command(program, arguments...).CombinedOutput(); err != nil {
		panic(fmt.Errorf("%s failed: %w: %s", program, err, output))
	}
}

func await(what string, condition func(context.Context) bool) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for !condition(ctx) {
		if ctx.Err() != nil {
			panic("timed out waiting for " + what)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
