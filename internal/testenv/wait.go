package testenv

import (
	"errors"
	"testing"
	"time"
)

// waitTimeout is generous, because tests must pass on a busy machine.
const waitTimeout = 2 * time.Minute

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WaitUntil waits for a condition, and returns how long that took. It ends the test if the condition does
// not come true.
func WaitUntil(t testing.TB, what string, isTrue func() bool) time.Duration {
	t.Helper()
	return WaitForSuccess(t, what, func() error {
		if isTrue() {
			return nil
		}
		return errors.New("it did not happen")
	})
}

// WaitForSuccess is WaitUntil for a condition that says why it does not hold yet.
func WaitForSuccess(t testing.TB, what string, check func() error) time.Duration {
	t.Helper()
	for began := time.Now(); ; {
		err := check()
		waited := time.Since(began)
		if err == nil {
			return waited
		}
		if waited > waitTimeout {
			t.Fatalf("waited %v for %s: %v", waitTimeout, what, err)
		}
		// poll less often over time, because some checks start a process
		<-time.After(min(5*time.Millisecond+waited/100, 100*time.Millisecond))
	}
}

// Receive returns the next value of a channel. It fails the test and ends the goroutine if none arrives.
func Receive[T any](t testing.TB, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(waitTimeout):
		t.Fatalf("waited %v for a value from a channel", waitTimeout)
	}
	return value
}
