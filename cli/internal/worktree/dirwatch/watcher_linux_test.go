package dirwatch

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestWatcherSaysWhenEventsAreLost(t *testing.T) {
	text, err := os.ReadFile("/proc/sys/fs/inotify/max_queued_events")
	var queueLength int
	if _, scanErr := fmt.Sscan(string(text), &queueLength); err != nil || scanErr != nil || queueLength > 100_000 {
		t.Skipf("cannot fill a queue of %q events", text)
	}
	dir := t.TempDir()
	w, err := Open()
	testenv.Must(t, err)
	defer w.Close()
	_, err = w.SetDirs([]string{dir})
	testenv.Must(t, err)

	files := []string{dir + "/a", dir + "/b"}
	testenv.Must(t, errors.Join(os.WriteFile(files[0], nil, 0o644), os.WriteFile(files[1], nil, 0o644)))
	paths, isComplete := w.ReadChanges()
	slices.Sort(paths)
	if !isComplete || !slices.Equal(paths, files) {
		t.Errorf("got %q, complete: %v", paths, isComplete)
	}
	for i := range queueLength + 1 {
		// alternate files, since inotify merges identical consecutive events
		testenv.Must(t, os.Chmod(files[i%2], 0o600))
	}
	if _, isComplete := w.ReadChanges(); isComplete {
		t.Error("the changes count as complete after the queue has overflowed")
	}
}
