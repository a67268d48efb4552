package client

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestMessageHasTheNodesWords(t *testing.T) {
	over, unknown := status.Error(codes.FailedPrecondition, "job 1 is over"), status.Error(codes.NotFound, "there is no job 2")
	for want, err := range map[string]error{
		"job 1 is over":                          over,
		"cancel: job 1 is over; see `weir jobs`": fmt.Errorf("cancel: %w; see `weir jobs`", over),
		"job 1 is over\nthere is no job 2":       errors.Join(over, unknown),
		"w1: job 1 is over\nw2: no disk":         errors.Join(fmt.Errorf("w1: %w", over), errors.New("w2: no disk")),
	} {
		if got := Message(err); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
