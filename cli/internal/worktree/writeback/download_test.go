//go:build linux

package writeback

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// enterUploadedTree changes into a new directory and uploads it. The directory has main.c, and a
// file named "ignored" that git ignores.
func enterUploadedTree(t *testing.T) *Baseline {
	t.Helper()
	store, dir := uploadtest.NewStore(t), t.TempDir()
	t.Chdir(dir)
	uploadtest.WriteFiles(t, dir, "ignored", ".gitignore", "main.c", "ignored")
	old := time.Now().Add(-time.Hour)
	testenv.Must(t, os.Chtimes("main.c", old, old))
	r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir})
	testenv.Must(t, err)
	probe := filepath.Join(t.TempDir(), "probe")
	testenv.WaitUntil(t, "the file system's coarser clock to pass the start", func() bool {
		testenv.Must(t, os.WriteFile(probe, []byte("x"), 0o644))
		info, err := os.Stat(probe)
		return err == nil && info.ModTime().After(r.StartedAt)
	})
	return NewBaseline(r)
}

func TestDownloadKeepsFilesThatWereCreatedMeanwhile(t *testing.T) {
	r := enterUploadedTree(t)
	testenv.Must(t, errors.Join(os.WriteFile("copied", nil, 0o644), os.Chtimes("copied", time.Unix(1, 0), time.Unix(1, 0))))
	skip := r.GuardDownload(".", false).Skip
	for name, isKept := range map[string]bool{"main.c": false, "ignored": false, "missing": false, "copied": true} {
		if reason := skip(name); (reason != "") != isKept {
			t.Errorf("%s: the reason to keep it is %q", name, reason)
		}
	}
}

func TestDownloadKeepsAnEditWithTheSameSizeAndTime(t *testing.T) {
	r := enterUploadedTree(t)
	sent := time.Unix(0, r.FindSent("main.c").Time)
	testenv.Must(t, errors.Join(os.WriteFile("main.c", []byte("changed"), 0o644), os.Chtimes("main.c", sent, sent)))
	if r.GuardDownload(".", false).Skip("main.c") == "" {
		t.Error("the edit may be replaced")
	}
}

func TestDownloadDatesArtifactsBeforeEdits(t *testing.T) {
	r := enterUploadedTree(t)
	if newest := r.chooseNewestTime(); !newest.After(r.StartedAt) {
		t.Errorf("without an edit, artifacts are dated back to %v", newest)
	}
	// The older time is that of a file that was edited earlier and then moved into place.
	for _, edited := range []time.Time{time.Now(), time.Now().Add(-time.Minute)} {
		testenv.Must(t, os.Chtimes("main.c", edited, edited))
		if newest := r.GuardDownload(".", false).NewestTime; !newest.Before(edited) {
			t.Errorf("after an edit at %v, artifacts may have the time %v", edited, newest)
		}
	}
}

func TestWriteBackIsDatedBeforeAnEditDuringItsListing(t *testing.T) {
	r := enterUploadedTree(t)
	git, err := exec.LookPath("git")
	testenv.Must(t, err)
	bin := t.TempDir()
	editingGit := `#!/bin/sh
		if [ ! -e "$0.done" ] && echo "$*" | grep -q 'config --null'; then
			for tick in 1 2 3; do touch "$0.done"; until touch main.c; [ main.c -nt "$0.done" ]; do :; done; done
		fi
		exec ` + git + ` "$@"`
	testenv.Must(t, os.WriteFile(filepath.Join(bin, "git"), []byte(editingGit), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	testenv.Must(t, exec.Command(git, "init", "-q").Run()) // in a repository, the listing runs git
	newest := r.ChooseNewestTime(t.Context())
	info, err := os.Stat("main.c")
	testenv.Must(t, err)
	if !newest.Before(info.ModTime()) {
		t.Errorf("after an edit at %v, files may have the time %v", info.ModTime(), newest)
	}
}

// Cargo hard-links its programs to a second name. Replacing one name updates the other's ctime,
// which must not look like an edit by the user.
func TestDownloadReplacesAllNamesOfAFile(t *testing.T) {
	r := enterUploadedTree(t)
	testenv.Must(t, os.Link("ignored", "second"))
	info, err := os.Lstat("second")
	testenv.Must(t, err)
	r.StartedAt = readChangeTime("second", info)
	skip := r.GuardDownload(".", false).Skip
	if reason := skip("ignored") + skip("second"); reason != "" {
		t.Fatal(reason)
	}
	testenv.WaitUntil(t, "a later change time", func() bool {
		testenv.Must(t, errors.Join(os.Link("second", "third"), os.Remove("third")))
		return readChangeTime("second", info).After(r.StartedAt)
	})
	if reason := skip("second"); reason != "" {
		t.Errorf("the second name is kept: %s", reason)
	}
	testenv.Must(t, os.WriteFile("second", []byte("edited"), 0o644))
	if skip("second") == "" {
		t.Error("an edit during the download is lost")
	}
}
