//go:build linux

package runc

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestContainerThatWaitsForAMountCanBeStopped(t *testing.T) {
	s := open(t, Config{Dir: t.TempDir()})
	share, root := t.TempDir(), enginetest.BusyboxTree(t)
	enginetest.HangDirectory(t, share)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := s.Run(ctx, root, container.Command{Argv: []string{"/bin/true"}, Dir: "/",
			Binds: []container.Bind{{Source: share + "/sdk", Target: "/sdk", IsOperators: true}}}, io.Discard)
		ended <- err
	}()
	if err := testenv.Receive(t, ended); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the container has ended with %v", err)
	}
}
