// Errors are panics, which end the current step.

package main

import (
	"context"
	"time"

	"oxetcd/tests/launcher/step"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

var (
	require  = step.Require
	try      = step.Try
	parallel = step.Parallel
)

// sleep returns false if the context ends first.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return ctx.Err() == nil
}
