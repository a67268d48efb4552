//go:build unix

package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// LookupUser finds a job user by name or number. It refuses root, and unless the caller
// is root, everyone but the caller.
func LookupUser(nameOrUID string) (*User, error) {
	u, err := user.Lookup(nameOrUID)
	if _, notNumber := strconv.ParseUint(nameOrUID, 10, 32); err != nil && notNumber == nil {
		u, err = user.LookupId(nameOrUID)
	}
	if err != nil {
		command := map[string]string{"darwin": "sysadminctl -addUser", "freebsd": "pw useradd", "openbsd": "useradd"}[runtime.GOOS]
		return nil, fmt.Errorf("look up job user %q: %w; create it (%s) or name another", nameOrUID, err, cmp.Or(command, "useradd --system"))
	}
	ids, err := u.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("look up groups of job user %q: %w", nameOrUID, err)
	}
	return newUser(u, ids)
}

func newUser(u *user.User, groups []string) (*User, error) {
	ids := make([]uint32, 0, len(groups)+2)
	for _, s := range append([]string{u.Uid, u.Gid}, groups...) {
		id, err := strconv.ParseUint(s, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("read ids of job user %q: %w", u.Username, err)
		}
		ids = append(ids, uint32(id))
	}
	switch {
	case ids[0] == 0:
		return nil, errors.New("jobs may not run as root: name another job user")
	case os.Geteuid() != 0 && int(ids[0]) != os.Geteuid():
		return nil, fmt.Errorf("run jobs as %q: only a worker that runs as root may change users", u.Username)
	}
	return &User{Name: u.Username, UID: ids[0], GID: ids[1], Groups: ids[2:]}, nil
}

// CheckAccess checks that the user may enter a directory or run a program, and may enter all directories
// above it. A nil user is the caller, who always may.
func (u *User) CheckAccess(path string) error {
	if u == nil {
		return nil
	}
	for d := path; ; d = filepath.Dir(d) {
		info, err := os.Stat(d)
		if err != nil {
			return err
		}
		if !u.hasPermission(info, unix.X_OK) && !hasACL(d) {
			return fmt.Errorf("job user %q may not pass %s (%s): choose a place that every user can reach, or run chmod o+x %s",
				u.Name, d, info.Mode(), d)
		}
		if d == filepath.Dir(d) {
			return nil
		}
	}
}

// CanWrite reports whether the user may write to a file, or connect to a socket. If an access control
// list decides, it assumes so. A nil user is the caller.
func (u *User) CanWrite(path string) bool {
	if u == nil {
		return unix.Access(path, unix.W_OK) == nil
	}
	info, err := os.Stat(path)
	return err == nil && (u.hasPermission(info, unix.W_OK) || hasACL(path))
}

// hasPermission reports whether a file's mode gives the user a permission, such as unix.X_OK.
func (u *User) hasPermission(info fs.FileInfo, bit uint32) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	switch {
	case !ok, u.UID == 0:
		return true
	case stat.Uid == u.UID:
		return uint32(stat.Mode)&(bit<<6) != 0
	case stat.Gid == u.GID || slices.Contains(u.Groups, stat.Gid):
		return uint32(stat.Mode)&(bit<<3) != 0
	default:
		return uint32(stat.Mode)&bit != 0
	}
}

// processCredential returns the user to switch to, or nil to keep the caller's.
func (u *User) processCredential() *syscall.Credential {
	if u == nil || os.Geteuid() != 0 {
		return nil
	}
	groups := u.Groups
	if runtime.GOOS == "darwin" { // macOS accepts at most 16 groups, although its users are often in more.
		groups = groups[:min(len(groups), 16)]
	}
	return &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: groups}
}
