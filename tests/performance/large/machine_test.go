// Tests the proof that a disk was limited.

package main

import (
	"errors"
	"testing"
	"time"

	"oxetcd/tests/launcher/fault"
)

func TestTrafficAboveTheLimitFailsAStep(t *testing.T) {
	allowed := *speed * 1e6 * 10
	for moved, expected := range map[traffic]error{
		{allowed, allowed}:     nil,
		{read: 2 * allowed}:    fault.ErrMissed,
		{written: 3 * allowed}: fault.ErrMissed,
	} {
		if err := try(func() { moved.requireLimited(10 * time.Second) }); !errors.Is(err, expected) {
			t.Errorf("%+v: got %v", moved, err)
		}
	}
}
