//go:build linux && !quick

package secretdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/supervise"
)

func openHere(t *testing.T) *Area {
	t.Helper()
	testenv.Slow(t, "writes to /dev/shm")
	a, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { remove(t, a) })
	return a
}

// remove removes an area and its lock file.
func remove(t *testing.T, a *Area) {
	if err := os.RemoveAll(a.dir); err != nil {
		t.Error(err)
	}
	a.unlock()
	_ = os.Remove(a.dir + lockSuffix) // another test may have cleared it
}

func TestFilesArePrivateToJobUser(t *testing.T) {
	a := openHere(t)
	var user *supervise.User
	uid := uint32(os.Geteuid())
	if uid == 0 {
		user = &supervise.User{UID: 65534, GID: 65534}
		uid = user.UID
	}
	dir, err := a.Make(7, map[string][]byte{"token": []byte("x\n")}, user)
	if err != nil {
		t.Fatal(err)
	}
	for path, mode := range map[string]os.FileMode{dir: 0o700, filepath.Join(dir, "token"): 0o400} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != mode || info.Sys().(*syscall.Stat_t).Uid != uid {
			t.Errorf("%s: %v of user %d", path, info.Mode(), info.Sys().(*syscall.Stat_t).Uid)
		}
	}
	if value, err := os.ReadFile(filepath.Join(dir, "token")); err != nil || string(value) != "x\n" {
		t.Errorf("token holds %q, %v", value, err)
	}
	for _, id := range []string{"../x", "a/b", "..", ""} {
		if dir, err := a.Make(8, map[string][]byte{id: {1}}, user); err == nil {
			t.Errorf("a secret %q made %s", id, dir)
		}
	}
	if left, err := filepath.Glob(filepath.Join(a.dir, "*")); err != nil || len(left) != 1 {
		t.Errorf("left: %q, %v", left, err)
	}
}

func TestOpenEmptiesAreaAndRefusesForeignOne(t *testing.T) {
	testenv.Slow(t, "writes to /dev/shm")
	work := t.TempDir()
	a, err := Open(work)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { remove(t, a) }()
	if _, err := a.Make(7, map[string][]byte{"token": []byte("x")}, nil); err != nil {
		t.Fatal(err)
	}
	a.unlock() // as the kernel does when a worker is killed
	if a, err = Open(work); err != nil {
		t.Fatal(err)
	}
	if left, err := filepath.Glob(filepath.Join(a.dir, "*")); err != nil || len(left) != 0 {
		t.Errorf("an earlier worker left %q, %v", left, err)
	}
	a.unlock()
	if err := os.Remove(a.dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(t.TempDir(), a.dir); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(work); err == nil || !strings.Contains(err.Error(), "only this user can write to") {
		t.Errorf("a link in its place: %v", err)
	}
	if _, err := openArea("/proc", work); err == nil || !strings.Contains(err.Error(), "in-memory") {
		t.Errorf("a place that is not in memory: %v", err)
	}
}

// A starting worker removes the areas of dead workers and leaves those of running ones.
func TestOpenRemovesAreasOfDeadWorkers(t *testing.T) {
	dead, lives := openHere(t), openHere(t)
	for _, a := range []*Area{dead, lives} {
		if _, err := a.Make(7, map[string][]byte{"token": []byte("x")}, nil); err != nil {
			t.Fatal(err)
		}
	}
	dead.unlock()
	openHere(t)
	if _, err := os.Lstat(dead.dir); !os.IsNotExist(err) {
		t.Errorf("what a dead worker left: %v", err)
	}
	if _, err := os.Stat(filepath.Join(lives.dir, "7", "token")); err != nil {
		t.Errorf("a secret of a worker that lives: %v", err)
	}
}

var oneSecret = map[string][]byte{"token": []byte("x")}

func deleteArea(t *testing.T, a *Area) {
	testenv.Must(t, errors.Join(os.RemoveAll(a.dir), os.RemoveAll(a.dir+lockSuffix)))
}

func TestDeletedAreaIsMadeAgainWithItsLock(t *testing.T) {
	a := openHere(t)
	earlier, err := a.Make(6, oneSecret, nil)
	testenv.Must(t, err)
	deleteArea(t, a)
	testenv.Must(t, a.Remove(earlier))
	dir, err := a.Make(7, oneSecret, nil)
	testenv.Must(t, err)
	_, err = os.Stat(filepath.Join(dir, "token"))
	testenv.Must(t, err)
	if _, err := osfile.Try(t.Context(), a.dir+lockSuffix); !errors.Is(err, osfile.ErrBusy) {
		t.Errorf("the lock is not held: %v", err)
	}
	testenv.Must(t, a.Remove(dir))
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("the removed secrets: %v", err)
	}
}

func TestDeletedAreaWaitsForTheJobsFromWhichItWasHidden(t *testing.T) {
	for _, isMadeByTheJob := range []bool{false, true} { // A job may run as the worker's user.
		a := openHere(t)
		end, err := a.BeginHiding()
		testenv.Must(t, err)
		deleteArea(t, a)
		if isMadeByTheJob {
			testenv.Must(t, os.Mkdir(a.dir, 0o700))
		}
		_, errOfMake := a.Make(7, oneSecret, nil)
		_, errOfHiding := a.BeginHiding()
		if errOfMake == nil || errOfHiding == nil || a.Restore() == nil {
			t.Errorf("the area is used while a job can see it: %v, %v", errOfMake, errOfHiding)
		}
		end()
		testenv.Must(t, a.Restore())
	}
}

func TestAnotherUsersDirectoryGetsNoSecretAndStays(t *testing.T) {
	testenv.NeedRoot(t)
	a := openHere(t)
	dir, err := a.Make(7, oneSecret, nil)
	testenv.Must(t, err)
	deleteArea(t, a)
	testenv.Must(t, errors.Join(os.MkdirAll(dir, 0o755), os.Chown(a.dir, 65534, 65534)))
	_, errOfMake := a.Make(8, oneSecret, nil)
	errOfWrite := a.WriteFile(filepath.Join(dir, "login"), []byte("x"))
	if errOfMake == nil || errOfWrite == nil {
		t.Errorf("a secret was written: %v, %v", errOfMake, errOfWrite)
	}
	testenv.Must(t, a.Remove(dir))
	testenv.Must(t, os.Remove(dir)) // It is still there, and empty.
	a.Close()
	a.unlock = func() {}
	testenv.Must(t, os.Remove(a.dir))
}
