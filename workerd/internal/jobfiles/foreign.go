package jobfiles

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// removeForeign removes other jobs' files that this job has not touched from the selected
// artifacts, and returns notes about them for the log. If the job succeeded, it removes only test
// reports that came from a cache.
func (a *Attempt) removeForeign(from jobtree.Tree, root *os.Root, s *bundle.Selection, hasFailed bool) (notes []string) {
	var cached, reports []string
	removed := map[string]bool{}
	started := from.Foreign.Started
	s.Entries = slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool {
		name := path.Join(from.WorkingDir(), e.Name)
		isOldReport := func() bool {
			isXML := e.Type == bundle.File && strings.HasSuffix(e.Name, ".xml")
			return isXML && e.ModTime.UnixNano() < started && isTestReport(root, e.Name)
		}
		isMisleading := func() bool {
			return (hasFailed && isUnchanged(root, e.Name, started)) || isOldReport()
		}
		switch {
		case e.Type == bundle.Dir:
		case e.Type == bundle.HardLink && !removed[e.Link]:
		case e.Type == bundle.HardLink || (a.isLeftOver(from, name) && isMisleading()):
			cached = append(cached, e.Name)
			removed[e.Name] = true
		case hasFailed && a.transfers.IsXMLInput(name) && isOldReport():
			reports = append(reports, e.Name)
			removed[e.Name] = true
		}
		return removed[e.Name]
	})
	if len(removed) > 0 && !slices.ContainsFunc(s.Entries, func(e bundle.Entry) bool { return e.Type != bundle.Dir }) {
		s.Entries = nil
	}
	if len(cached) > 0 {
		notes = append(notes, fmt.Sprintf("left out %s, which came unchanged from %s", logline.DescribeNames(cached), a.describeKeeper()))
	}
	if len(reports) > 0 {
		notes = append(notes, fmt.Sprintf("left out %s: test reports that came unchanged from an input are another job's",
			logline.DescribeNames(reports)))
	}
	return notes
}

// isLeftOver reports whether a name in the checkout is in a cache or a workspace, and not one of the job's own files.
func (a *Attempt) isLeftOver(from jobtree.Tree, name string) bool {
	if from.Foreign.IsCached == nil {
		return false
	}
	if a.workspace.IsOpen() {
		return !a.workspace.HasSource(name)
	}
	return from.Foreign.IsCached(name)
}

func (a *Attempt) describeKeeper() string {
	if a.workspace.HasWorkspace() {
		return "an earlier command"
	}
	return "a cache"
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
