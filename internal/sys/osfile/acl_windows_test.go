package osfile

import (
	"testing"

	"golang.org/x/sys/windows"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestSetDirModeKeepsStrangersOut(t *testing.T) {
	dir := t.TempDir()
	everyone, err := windows.CreateWellKnownSid(windows.WinWorldSid)
	testenv.Must(t, err)
	testenv.Must(t, ReserveFor(dir, everyone))
	if stranger, err := FindStranger(dir); stranger == "" || err != nil {
		t.Errorf("open to everyone: got %q, %v", stranger, err)
	}
	testenv.Must(t, SetDirMode(dir, 0o700))
	if stranger, err := FindStranger(dir); stranger != "" || err != nil {
		t.Errorf("private: got %q, %v", stranger, err)
	}
}
