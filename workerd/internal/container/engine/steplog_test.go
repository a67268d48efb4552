//go:build linux

package engine

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// A step's log keeps its beginning and marks where it was truncated, and the step continues.
func TestStepLogIsLimited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	l, err := createLog(file)
	testenv.Must(t, err)
	l.size = maxStepLog - 5 // pretend that the log is 5 bytes short of its limit
	for _, text := range []string{"123", "45789", "89"} {
		if n, err := l.Write([]byte(text)); n != len(text) || err != nil {
			t.Errorf("write %q: %d, %v", text, n, err)
		}
	}
	l.markComplete()
	l.removeReader()
	text, err := os.ReadFile(file)
	if err != nil || !strings.HasPrefix(string(text), "12345\n[the rest of this step's output was dropped") || strings.Contains(string(text), "789") {
		t.Errorf("the log is %q, %v", text, err)
	}
}

// Another attempt could hide the failure.
func TestDiskErrorKeepsAStepsOwnFailure(t *testing.T) {
	own := &jobfault.Failure{Text: "the command exited with code 1", ExitCode: 1}
	if err := withDiskError(own, syscall.EROFS, t.TempDir()); !errors.Is(err, own) {
		t.Errorf("%v", err)
	}
}

// The worker kills a step whose output it cannot take, so a killed step is not at fault.
func TestDiskErrorIsWorkersFault(t *testing.T) {
	err := withDiskError(&jobfault.Failure{Text: "the command exited with code 137", ExitCode: 137}, syscall.EIO, t.TempDir())
	if _, ok := errors.AsType[*jobfault.Failure](err); ok || !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "code 137") {
		t.Errorf("%v", err)
	}
}

// Readers get the whole log, whenever they join.
func TestStepLogIsFollowed(t *testing.T) {
	l, err := createLog(filepath.Join(t.TempDir(), "log"))
	testenv.Must(t, err)
	logs := make(chan string)
	read := func() {
		var out bytes.Buffer
		err := (&logReader{log: l}).streamTo(t.Context(), &out)
		l.removeReader()
		if err != nil {
			out.WriteString(err.Error())
		}
		logs <- out.String()
	}
	go read()
	var want string
	for i := range 100 {
		text := strings.Repeat(string(rune('a'+i%26)), i)
		want += text
		if _, err := l.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if i == 50 {
			l.addReader()
			go read()
		}
	}
	l.markComplete()
	for range 2 {
		if got := testenv.Receive(t, logs); got != want {
			t.Errorf("read %d bytes, want %d", len(got), len(want))
		}
	}
	if err := l.file.Close(); err == nil {
		t.Error("the file stayed open after the last reader")
	}
}
