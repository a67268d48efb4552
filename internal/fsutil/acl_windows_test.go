package fsutil

import (
	"testing"

	"golang.org/x/sys/windows"
)

func TestSetDirModeKeepsStrangersOut(t *testing.T) {
	dir := t.TempDir()
	everyone, err := windows.CreateWellKnownSid(windows.WinWorldSid)
	if err != nil {
		t.Fatal(err)
	}
	if err := ReserveFor(dir, everyone); err != nil {
		t.Fatal(err)
	}
	if stranger, err := FindStranger(dir); stranger == "" || err != nil {
		t.Errorf("open to everyone: got %q, %v", stranger, err)
	}
	if err := SetDirMode(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if stranger, err := FindStranger(dir); stranger != "" || err != nil {
		t.Errorf("private: got %q, %v", stranger, err)
	}
}
