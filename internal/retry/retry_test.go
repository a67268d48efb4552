package retry

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

func TestBackoffDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: 2, Max: 9}
	for range 2 {
		got := []time.Duration{b.Next(), b.Next(), b.Next(), b.Next(), b.Next()}
		if want := []time.Duration{2, 4, 8, 9, 9}; !slices.Equal(got, want) {
			t.Errorf("delays %v, want %v", got, want)
		}
		b.Reset()
	}
}

func TestSleepReturnsCause(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := Sleep(ctx, time.Nanosecond); err != nil {
		t.Errorf("a full sleep returned %v", err)
	}
	cause := errors.New("stopped")
	cancel(cause)
	if err := Sleep(ctx, time.Hour); err != cause {
		t.Errorf("an interrupted sleep returned %v, want %v", err, cause)
	}
}
