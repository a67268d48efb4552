package jobfiles

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// ForeignFiles are the files that other jobs have made: those of caches, and the test reports among the
// inputs. A job that did not succeed must not deliver them as its own.
type ForeignFiles struct {
	Caches *Caches
	// Started is the file system's time when the program started. Every file that the program
	// writes is newer.
	Started   int64
	HasFailed bool // the program has failed; a job also fails if it lacks required artifacts
}

// removeForeign removes other jobs' files that this job has not touched from the selected
// artifacts, and returns notes about them for the log. If the job succeeded, it removes only test
// reports that came from a cache.
func (a *Attempt) removeForeign(from Tree, root *os.Root, s *bundle.Selection, hasFailed bool) (notes []string) {
	var cached, reports []string
	removed, started := map[string]bool{}, from.Foreign.Started
	s.Entries = slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool {
		name := path.Join(from.workingDir(), e.Name)
		isOldReport := func() bool {
			return e.Type == bundle.File && strings.HasSuffix(e.Name, ".xml") && e.ModTime.UnixNano() < started && isTestReport(root, e.Name)
		}
		switch {
		case e.Type == bundle.Dir:
		case e.Type == bundle.HardLink && !removed[e.Link]:
		case e.Type == bundle.HardLink || (from.Foreign.Caches.holdsName(name) && ((hasFailed && isUnchanged(root, e.Name, started)) || isOldReport())):
			cached, removed[e.Name] = append(cached, e.Name), true
		case hasFailed && a.inputFiles[name] && isOldReport():
			reports, removed[e.Name] = append(reports, e.Name), true
		}
		return removed[e.Name]
	})
	if len(removed) > 0 && !slices.ContainsFunc(s.Entries, func(e bundle.Entry) bool { return e.Type != bundle.Dir }) {
		s.Entries = nil
	}
	if len(cached) > 0 {
		notes = append(notes, fmt.Sprintf("left out %s, which came unchanged from %s", describeNames(cached), a.describeKeeper()))
	}
	if len(reports) > 0 {
		notes = append(notes, fmt.Sprintf("left out %s: test reports that came unchanged from an input are another job's", describeNames(reports)))
	}
	return notes
}

func (a *Attempt) describeKeeper() string {
	if a.HasWorkspace() {
		return "an earlier command"
	}
	return "a cache"
}

func describeNames(names []string) string {
	if len(names) == 1 {
		return strconv.Quote(names[0])
	}
	return fmt.Sprintf("%q and %d more", names[0], len(names)-1)
}

func isUnchanged(root *os.Root, name string, since int64) bool {
	disk := tree.NewCursor(root)
	defer disk.Close()
	stat, err := disk.Stat(name)
	return err == nil && stat.Changed < since
}

func isTestReport(root *os.Root, name string) bool {
	f, err := tree.Open(root, name)
	if err != nil {
		return false
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 4096))
	return bytes.Contains(head, []byte("<testsuite"))
}
