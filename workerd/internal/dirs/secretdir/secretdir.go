package secretdir

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/supervise"
)

// BaseDir is the in-memory file system that every user of a Linux machine can write to.
const BaseDir = "/dev/shm"

// Area is one worker's directory for secrets. The worker holds a lock on a file next to it while it
// runs.
type Area struct {
	dir string

	mu     sync.Mutex
	unlock func()
	root   *os.Root // the directory that was made, whatever has its name now; all writes go through it
	hiders int      // see BeginHiding
}

// Open makes or empties the area of the worker with this work directory, and removes the areas
// of dead workers.
func Open(workDir string) (*Area, error) {
	if runtime.GOOS != "linux" {
		return nil, fmt.Errorf("%s has no private place in memory for them", runtime.GOOS)
	}
	a, err := openArea(BaseDir, workDir)
	if err != nil {
		return nil, fmt.Errorf("make an in-memory directory for secrets: %w", err)
	}
	return a, nil
}

func openArea(base, workDir string) (*Area, error) {
	err := checkInMemory(base)
	if err != nil {
		return nil, err
	}
	h := fnv.New64a()
	h.Write([]byte(workDir))
	prefix := filepath.Join(base, fmt.Sprintf("weir-secrets-%d-", os.Geteuid()))
	a := &Area{dir: prefix + fmt.Sprintf("%016x", h.Sum64())}
	ctx, cancel := context.WithTimeout(context.Background(), lockTimeout)
	defer cancel()
	if a.unlock, err = osfile.Lock(ctx, a.dir+lockSuffix, osfile.Exclusive, nil); err != nil {
		return nil, fmt.Errorf("%w; is another worker using %s?", err, workDir)
	}
	if err := a.makeEmptyDir(); err != nil {
		a.unlock()
		return nil, err
	}
	removeDeadAreas(ctx, prefix)
	return a, nil
}

func checkInMemory(base string) error {
	inMemory, err := osfile.IsInMemory(base)
	if err != nil {
		return &os.PathError{Op: "look at", Path: base, Err: err}
	}
	if !inMemory {
		return fmt.Errorf("%s is not an in-memory file system: mount a tmpfs there", base)
	}
	return nil
}

const (
	lockSuffix  = ".lock"
	lockTimeout = 5 * time.Second // removeDeadAreas in another worker holds the lock only briefly
)

// removeDeadAreas removes areas whose locks nobody holds, because their workers are dead. An area
// without a lock file belongs to an older release and may be in use. Areas of other users stay.
func removeDeadAreas(ctx context.Context, prefix string) {
	locks, _ := filepath.Glob(prefix + "*" + lockSuffix) // the pattern is valid
	for _, file := range locks {
		unlock, err := osfile.Try(ctx, file)
		if err != nil {
			continue
		}
		dead := Area{dir: strings.TrimSuffix(file, lockSuffix)}
		if dead.checkOwner() == nil {
			_ = os.RemoveAll(dead.dir)
		}
		_ = os.Remove(file)
		unlock()
	}
}

// makeEmptyDir makes the directory, or empties the one that is there.
func (a *Area) makeEmptyDir() error {
	if err := os.Mkdir(a.dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := a.checkOwner(); err != nil {
		return err
	}
	entries, err := os.ReadDir(a.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(a.dir, e.Name())); err != nil {
			return err
		}
	}
	if err := os.Chmod(a.dir, 0o711); err != nil { // jobs can traverse it but not list it
		return err
	}
	root, err := os.OpenRoot(a.dir)
	if err != nil {
		return err
	}
	if a.root != nil {
		a.root.Close()
	}
	a.root = root
	return nil
}

// checkOwner refuses a directory or link that another user may have put there.
func (a *Area) checkOwner() error {
	info, err := os.Lstat(a.dir)
	if err != nil {
		return err
	}
	uid, _, ok := osfile.OwnerOf(info)
	isOwnDir := info.IsDir() && ok && uid == os.Geteuid()
	othersMayWrite := info.Mode().Perm()&0o022 != 0
	if !isOwnDir || othersMayWrite {
		return fmt.Errorf("%s is not a directory that only this user can write to (%s): remove it", a.dir, info.Mode())
	}
	return nil
}

// Close removes the area if it is empty.
func (a *Area) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer a.root.Close()
	if a.isInPlace() && os.Remove(a.dir) == nil { // If the directory is not empty, the next Open of any worker removes it.
		_ = os.Remove(a.dir + lockSuffix)
	}
	a.unlock()
}

// Dir returns the area's directory. Jobs must not see it, except for their own part.
func (a *Area) Dir() string { return a.dir }

// Make writes an attempt's secrets to files named by their ids. Only user can read them; nil is
// the worker's own user. The caller must call Remove for the directory.
func (a *Area) Make(lease uint64, secrets map[string][]byte, user *supervise.User) (string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.restoreLocked(); err != nil {
		return "", err
	}
	name := strconv.FormatUint(lease, 10)
	err := a.root.Mkdir(name, 0o700)
	if err == nil {
		err = a.writeSecrets(name, secrets, user)
	}
	if err != nil {
		return "", errors.Join(fmt.Errorf("write the job's secrets: %w", err), a.root.RemoveAll(name))
	}
	return filepath.Join(a.dir, name), nil
}

func (a *Area) writeSecrets(dir string, secrets map[string][]byte, user *supervise.User) error {
	for id, value := range secrets {
		if !filepath.IsLocal(id) || filepath.Base(id) != id {
			return &fs.PathError{Op: "write", Path: id, Err: fs.ErrInvalid}
		}
		file := filepath.Join(dir, id)
		if err := a.root.WriteFile(file, value, 0o400); err != nil {
			return err
		}
		if err := a.chownToUser(file, user); err != nil {
			return err
		}
	}
	return a.chownToUser(dir, user)
}

func (a *Area) chownToUser(name string, user *supervise.User) error {
	if user == nil {
		return nil
	}
	return a.root.Lchown(name, int(user.UID), int(user.GID))
}

// WriteFile writes or replaces a file of the worker's own user below a directory that Make has returned.
// It makes missing directories.
func (a *Area) WriteFile(path string, data []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.restoreLocked(); err != nil {
		return err
	}
	name, err := filepath.Rel(a.dir, path)
	if err != nil {
		return err
	}
	if err := a.root.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	return a.root.WriteFile(name, data, 0o600)
}

// Remove removes a directory that Make has returned.
func (a *Area) Remove(dir string) error {
	a.mu.Lock()
	root, err := a.root.OpenRoot(".") // A job may have left many files, so do not hold the lock meanwhile.
	a.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer root.Close()
	return root.RemoveAll(filepath.Base(dir))
}
