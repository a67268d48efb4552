package osfile

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestLock(t *testing.T) {
	file := filepath.Join(t.TempDir(), "lock")
	unlock, err := Lock(t.Context(), file, Exclusive, nil)
	testenv.Must(t, err)
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("gone")
	waited := 0
	_, err = Lock(ctx, file, Shared, func() error { waited++; cancel(gone); return nil })
	if !errors.Is(err, gone) || waited != 1 {
		t.Errorf("a lock that another holds: %v, waited %d", err, waited)
	}
	unlock()
	for range 2 {
		unlock, err := Lock(t.Context(), file, Shared, nil)
		testenv.Must(t, err)
		defer unlock()
	}
	if _, err := Try(t.Context(), file); !errors.Is(err, ErrBusy) {
		t.Errorf("alone beside readers: %v", err)
	}
}

func TestUnlockedFileIsFreeWhileProcessesStart(t *testing.T) {
	testenv.KeepForking(t)
	path := filepath.Join(t.TempDir(), "lock")
	for range 5000 {
		unlock, err := Try(t.Context(), path)
		testenv.Must(t, err)
		unlock()
	}
}
