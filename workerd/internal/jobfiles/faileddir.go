package jobfiles

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// The directory of a job that failed with --keep-failed is stored as a copy in the cache store,
// like a workspace, but with an expiry time. The copy's Project field holds the checkout's path as
// the job saw it.

// KeptPlace says where an attempt has its files.
type KeptPlace struct {
	Dir      string        // the attempt's directory
	Checkout string        // the checkout's name in Dir
	SeenAs   string        // the checkout's path as the job sees it; "" if the job runs in a container
	Owner    *bundle.Owner // nil: the worker's user
}

// listDirs returns the parts of an attempt's directory that are kept, in the form that Copy.MoveIn
// and Copy.MoveOut take.
func (p KeptPlace) listDirs() map[string]string {
	if p.SeenAs == "" {
		return map[string]string{jobtree.CheckoutName: p.Checkout}
	}
	return map[string]string{jobtree.CheckoutName: p.Checkout, "home": "home", "tmp": "tmp"}
}

// keptKey returns the store's key for a job's kept directory. The key includes the client, so other
// clients do not find the directory (except through reopenedKey). It also includes the kind of job,
// because files that root has made in a container, such as devices, must not reach a job on the
// host.
func (a *Attempt) keptKey(job uint64) dirstore.Key {
	spec := a.grant.Spec
	// drop the digest, which only the reopening job's spec adds
	image, _, _ := strings.Cut(spec.GetSandbox().GetImage(), "@")
	return caches.OwnKey(a.grant, stablefmt.Sprintf("directory of %s job %d of %s in %q as %q",
		jobkind.Of(spec), job, a.grant.Client, image, spec.GetSandbox().GetUser()))
}

// isReopening reports whether this job reopens a finished job, as "weir shell JOB" does. Its
// changes to caches are never kept.
func (a *Attempt) isReopening() bool { return a != nil && a.grant.Spec.GetReopens() != 0 }

// FindKeptPath returns the path that the checkout had in the directory which the job opens, or "".
func (a *Attempt) FindKeptPath() string {
	if !a.isReopening() {
		return ""
	}
	key := a.reopenedKey()
	_, record := a.manager.store.FindIdle(func(c *dirstore.Copy) bool { return c.Key == key })
	return record.Project
}

// IsPathKept reports whether an unexpired kept directory had its checkout at this path, and so
// needs the path when it is reopened.
func (a *Attempt) IsPathKept(checkout string) bool {
	if a == nil {
		return false
	}
	kept, _ := a.manager.store.FindIdle(func(c *dirstore.Copy) bool { return !c.Expires.IsZero() && c.Project == checkout && !c.HasExpired() })
	return kept != nil
}

// ForgetEarlierAttempt removes the directory that an earlier attempt at this job has left.
func (a *Attempt) ForgetEarlierAttempt() {
	if a != nil && a.grant.Spec.GetKeepFailedMs() > 0 {
		store := a.manager.store
		key := a.keptKey(a.grant.Proof.GetJob())
		store.DiscardCopies(store.RemoveIdle(func(c *dirstore.Copy) bool { return c.Key == key })...)
	}
}

// KeepDirectory keeps the directory of a job that has failed. All of the job's processes must have
// ended.
func (a *Attempt) KeepDirectory(p KeptPlace, log io.Writer) {
	job := a.grant.Proof.GetJob()
	keepFor := time.Duration(a.grant.Spec.KeepFailedMs) * time.Millisecond
	log = logline.AfterOutput(log)
	kept, err := a.manager.store.NewCopy(a.keptKey(job), 0)
	if err == nil {
		kept.Project = p.SeenAs
		kept.Expires = time.Now().Add(keepFor)
		kept.Shareable = &dirstore.Shareable{}
		err = a.putKept(kept, p)
	}
	if err != nil {
		logline.Write(log, logtext.JobDirectory+"could not be kept: %v", err)
		return
	}
	logline.Write(log, logtext.JobDirectory+"is kept for %v: open it with weir shell %d", keepFor, job)
}

// putKept moves an attempt's files into the copy kept, and returns the copy to the store. If that
// fails, it discards the copy.
func (a *Attempt) putKept(kept *dirstore.Copy, p KeptPlace) error {
	store := a.manager.store
	err := cmp.Or(os.MkdirAll(kept.TreeDir(), 0o700), dirstore.AllowChanges(p.Dir))
	dirs := p.listDirs()
	for name := range dirs {
		if err == nil && name != jobtree.CheckoutName && !jobtree.IsDir(filepath.Join(p.Dir, name)) { // the job has removed it
			delete(dirs, name)
			err = nofollow.Make(filepath.Join(kept.TreeDir(), name), p.Owner)
		}
	}
	if err == nil {
		err = kept.MoveIn(p.Dir, dirs)
	}
	kept.Contents = nil // measured later in the background, so that no job waits for it
	kept.Shareable = a.updateShareable(kept.Shareable)
	if err == nil {
		err = store.PutCopy(kept)
	}
	if err != nil {
		store.DiscardCopies(kept)
	}
	return err
}

// OpenKept moves the kept directory of the job being reopened into this attempt's directory, and
// reports whether it existed. It tells the user in both cases. At this point, only the worker may
// be able to write to the attempt's directory. The caller must call CloseKept.
func (a *Attempt) OpenKept(p KeptPlace, notice func(line string), log io.Writer) (isOpen bool, err error) {
	if !a.isReopening() || a.grant.Spec.KeptOn == "" {
		return false, nil
	}
	tellUser := newKeptTeller(notice, log)
	store := a.manager.store
	job := a.grant.Spec.Reopens
	key := a.keptKey(job)
	caches.DiscardCleared(a.manager.store, a.grant)
	store.DiscardSurplus()
	kept := store.TakeCopy(func(c *dirstore.Copy) bool { return c.Key == key })
	if kept == nil {
		tellUser("%s", a.explainMissingKept(key, store.TakeNote(key)))
		return false, nil
	}
	if _, err := kept.MoveOut(p.Dir, p.listDirs(), p.Owner); err != nil {
		store.DiscardCopies(kept)
		return false, fmt.Errorf("open the directory of job %d: %w", job, err)
	}
	state := "as the failure left it; its processes are gone"
	if kept.UsedBy != 0 {
		state = "as your last command there left it"
	}
	tellUser("this is the directory of job %d %s", job, state)
	a.describeDifferences(tellUser, p, kept.Project)
	a.kept = kept
	kept.UsedBy = a.grant.Proof.GetLease()
	return true, nil
}

// keptTeller tells the user and the log about a kept directory.
type keptTeller func(format string, args ...any)

func newKeptTeller(notice func(line string), log io.Writer) keptTeller {
	return func(format string, args ...any) {
		logline.Write(log, "Kept directory: "+format, args...)
		notice(fmt.Sprintf(format, args...))
	}
}

// explainMissingKept says why the store has no idle directory with a key. note is from the store, and may be empty.
func (a *Attempt) explainMissingKept(key dirstore.Key, note string) string {
	why := cmp.Or(note, "; it has expired, was cleared, or was never kept")
	if a.manager.store.HasCache(key.ID()) {
		why = "; another command is using it"
	} else if keptOn := a.grant.Spec.KeptOn; keptOn != a.grant.Proof.GetWorker() {
		why = fmt.Sprintf("; it is on worker %s, which has stopped taking jobs", keptOn)
	}
	return fmt.Sprintf("%s does not have the directory of job %d%s: starting from the job's source",
		a.grant.Proof.GetWorker(), a.grant.Spec.Reopens, why)
}

// describeDifferences tells the user how the reopened environment differs from that of the failed
// job.
func (a *Attempt) describeDifferences(tellUser keptTeller, p KeptPlace, oldPath string) {
	if len(a.grant.Spec.GetServices()) > 0 {
		tellUser("its services start again, without their earlier data")
	}
	if p.SeenAs != oldPath {
		tellUser("its path was %s, and is now %s", oldPath, p.SeenAs)
	}
}

// CloseKept returns the directory from OpenKept to the store, where it stays until it expires. All
// of the job's processes must have ended.
func (a *Attempt) CloseKept(p KeptPlace) {
	if a == nil || a.kept == nil {
		return
	}
	key := a.kept.Key
	if err := a.putKept(a.kept, p); err != nil {
		a.manager.store.AddNote(key, "the last command there left it damaged")
	}
	a.kept = nil
}
