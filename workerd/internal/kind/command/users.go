package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// uidPool lends user ids to attempts. It prefers the lowest free id, so that a cache seldom has to
// change its owner.
type uidPool struct {
	first uint32
	lent  chan struct{} // has an element for each id in use

	mu    sync.Mutex
	inUse []bool
}

// newUIDPool returns nil for an empty range.
func newUIDPool(r isolation.UIDRange) *uidPool {
	if r.Len() == 0 {
		return nil
	}
	return &uidPool{first: r.First, lent: make(chan struct{}, r.Len()), inUse: make([]bool, r.Len())}
}

// takeUID waits for a free id. It has to wait only while an attempt that has already lost its slot
// is still ending.
func (p *uidPool) takeUID(ctx context.Context) (uint32, error) {
	select {
	case p.lent <- struct{}{}:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.inUse, false)
	p.inUse[i] = true
	return p.first + uint32(i), nil
}

func (p *uidPool) returnUID(uid uint32) {
	p.mu.Lock()
	p.inUse[uid-p.first] = false
	p.mu.Unlock()
	<-p.lent
}

// chooseUser returns the user that an attempt runs as. Call release when none of the attempt's
// processes is left. A per-job user is in the groups of the job user, through which operators give
// access to devices and daemons. Health checks have no slot, so they run as the job user.
func (e *Executor) chooseUser(ctx context.Context, t executor.Task) (user *supervise.User, release func(), err error) {
	if e.uids == nil || t.Lease == executor.HealthcheckLease {
		return e.area.JobUser, func() {}, nil
	}
	uid, err := e.uids.takeUID(ctx)
	if err != nil {
		return nil, nil, err
	}
	user = &supervise.User{Name: fmt.Sprint("weir-job-", uid), UID: uid, GID: uid, Groups: e.area.JobUser.Groups}
	return user, func() { e.uids.returnUID(uid) }, nil
}

// hasOwnUser reports whether the attempt's user exists for it alone.
func (a *attempt) hasOwnUser() bool { return a.User != a.area.JobUser }

// nscdSocket leads to a daemon that the C library asks instead of reading /etc/passwd.
const nscdSocket = "/var/run/nscd/socket"

// addAccount gives the job copies of /etc/passwd and /etc/group that have an entry for its user. It
// writes the copies to dir.
func (a *attempt) addAccount(view *supervise.View, dir string) error {
	home := a.jobPath(a.Home())
	if strings.ContainsAny(home, ":\n") {
		home = "/nonexistent" // /etc/passwd cannot hold such a path
	}
	for name, entry := range map[string]string{
		"passwd": fmt.Sprintf("%s:x:%d:%d:weir job:%s:/bin/sh\n", a.User.Name, a.User.UID, a.User.GID, home),
		"group":  fmt.Sprintf("%s:x:%d:\n", a.User.Name, a.User.GID),
	} {
		mount := supervise.Mount{Source: filepath.Join(dir, name), Target: "/etc/" + name, ReadOnly: true}
		text, err := os.ReadFile(mount.Target)
		if err != nil {
			return err
		}
		if len(text) > 0 && text[len(text)-1] != '\n' {
			text = append(text, '\n')
		}
		if err := os.WriteFile(mount.Source, append(text, entry...), 0o600); err != nil {
			return err
		}
		if err := os.Chmod(mount.Source, 0o644); err != nil {
			return err
		}
		view.Mounts = append(view.Mounts, mount)
	}
	if _, err := os.Stat(nscdSocket); err == nil {
		view.Mounts = append(view.Mounts, supervise.Mount{Source: os.DevNull, Target: nscdSocket})
	}
	view.ClearKeys = !a.SharesDirectory()
	return nil
}
