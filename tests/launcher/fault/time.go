// Timers for the faults.

package fault

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd/tests/launcher/step"
)

// repeat calls the action in the background, with pauses. The returned function waits for the last
// call, and passes its panic on.
func repeat(pause time.Duration, action func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- step.Try(func() {
			for more := true; more; more = step.Sleep(ctx, pause) {
				action()
			}
		})
	}()
	return func() {
		cancel()
		step.Check(<-ended)
	}
}

// sleepUntil leaves the end of the wait to the kernel, because Go's timers can be a millisecond late.
func sleepUntil(due time.Time) {
	time.Sleep(time.Until(due) - 2*time.Millisecond)
	for left := time.Until(due); left > 0; left = time.Until(due) {
		unix.Nanosleep(new(unix.NsecToTimespec(left.Nanoseconds())), nil)
	}
}
