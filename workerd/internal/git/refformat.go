package git

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Git stores refs either as one file per ref, or all together in a reftable. The worker uses files,
// whatever git's default is: it writes a checkout's refs itself, and every git version in a job's
// image can read files. Only a clone on a file system that ignores case gets a reftable, because
// feature/login and feature/Login would be the same file there.

// reftableVersion is the first minor version of git 2 with "git refs migrate". From this version
// on, the worker chooses the ref format explicitly.
const reftableVersion = 46

// initArgs returns the arguments with which git makes an empty repository.
func (c *clone) initArgs(refFormat string, more ...string) []string {
	args := []string{"init", "--quiet", "--template=", "--initial-branch=none", "--object-format=" + c.format}
	if c.version.isAtLeast(reftableVersion) {
		args = append(args, "--ref-format="+refFormat)
	}
	return append(args, more...)
}

// chooseRefFormat returns the ref format for a new clone. The clone must be locked, because the
// test for case uses its lock file.
func (c *clone) chooseRefFormat() string {
	if c.ignoresCase() {
		return "reftable"
	}
	return "files"
}

// ignoresCase reports whether the file system of the locked clone ignores case.
func (c *clone) ignoresCase() bool {
	_, err := os.Lstat(strings.TrimSuffix(lockFileOf(c.bare), ".lock") + ".LOCK")
	return err == nil
}

// confusesCase reports whether the clone cannot tell refs apart that differ only in case.
func (c *clone) confusesCase() bool {
	_, err := os.Lstat(filepath.Join(c.bare, "reftable"))
	return err != nil && c.ignoresCase()
}

// migrateRefs moves the refs of an older clone to a reftable if it needs one and git can do that.
// The lock is exclusive.
func (c *clone) migrateRefs(ctx context.Context) error {
	if !c.version.isAtLeast(reftableVersion) || !c.confusesCase() {
		return nil
	}
	output, ok, err := c.runInClone(ctx, "refs", "migrate", "--ref-format=reftable")
	if err == nil && !ok {
		err = packingError(output, "move the refs of the clone of "+c.url+" to a reftable")
	}
	return err
}

// omitCaseConflicts leaves out the server's refs that the clone cannot store, and says so.
func (c *clone) omitCaseConflicts() error {
	if c.version.isAtLeast(reftableVersion) || !c.confusesCase() {
		return nil
	}
	conflicts := findCaseConflicts(c.serverRefs, c.head)
	if len(conflicts) == 0 {
		return nil
	}
	c.omittedRefs = conflicts
	c.serverRefs = slices.DeleteFunc(c.serverRefs, c.isOmitted)
	_, err := fmt.Fprintf(c.out,
		"Warning: the checkout of %s lacks %s: other names differ only in case, which this worker's file system ignores; "+
			"git 2.%d or later keeps all\n",
		c.url, strings.Join(conflicts, ", "), reftableVersion)
	return err
}

func (c *clone) isOmitted(r ref) bool { return slices.Contains(c.omittedRefs, r.name) }

// findCaseConflicts returns the refs whose file or directory collides with that of an earlier ref
// when case is ignored. The default branch, head, counts as the first ref.
func findCaseConflicts(refs []ref, head string) (names []string) {
	isFile := map[string]bool{} // false for directories
	takeName := func(name string) bool {
		name = strings.ToLower(name)
		if _, taken := isFile[name]; taken {
			return false
		}
		for dir := path.Dir(name); strings.Contains(dir, "/"); dir = path.Dir(dir) {
			if isFile[dir] {
				return false
			}
			isFile[dir] = false
		}
		isFile[name] = true
		return true
	}
	takeName(head)
	for _, r := range refs {
		if r.name != head && !takeName(r.name) {
			names = append(names, r.name)
		}
	}
	return names
}
