package artifacts

import (
	"fmt"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
)

func (pk *packer) addNote(format string, args ...any) {
	pk.Notes = append(pk.Notes, fmt.Sprintf(format, args...))
}

// noteLeftOut adds notes about the group's patterns that matched nothing in root, and about files
// that cannot be stored. root may be nil.
func (pk *packer) noteLeftOut(root *os.Root, group *patternGroup, s *bundle.Selection) {
	for _, p := range s.Unmatched {
		pk.addNote("--artifact %q matched nothing%s", group.asGiven[p], explainLink(root, p))
	}
	for _, skipped := range s.Skipped {
		pk.addNote("%v", skipped)
	}
	for _, name := range s.Ignored {
		pk.addNote("skipped %q: only a pattern that names .git matches it", name)
	}
	if !pk.AreRequired {
		return
	}
	// A pattern also counts as missing if all its files were skipped. Filter cannot fail, because
	// Match has already checked the patterns.
	_, notKept, _ := bundle.Filter(s.Entries, group.patterns)
	for _, p := range group.patterns {
		if slices.Contains(s.Unmatched, p) || slices.Contains(notKept, p) {
			pk.Missing = append(pk.Missing, group.asGiven[p])
		}
	}
}

func (pk *packer) noteDeadLinks(s *bundle.Selection) {
	if len(pk.leftOut) > 0 { // the targets may be among those files, and the job that stored them has had its notes
		return
	}
	for _, link := range s.DeadLinks() {
		pk.addNote("%q is a link to %q, which is not stored: add a pattern for the target, or let the build copy it", link.Name, link.Link)
	}
}

// explainLink returns a hint on why a pattern matched nothing: its path goes through a symbolic
// link or, on Windows, has backslashes. Otherwise it returns "".
func explainLink(root *os.Root, pattern string) string {
	if runtime.GOOS == "windows" && strings.Contains(pattern, `\`) {
		return ": " + bundle.SlashAdvice
	}
	names := strings.Split(path.Clean(pattern), "/")
	for i := 1; root != nil && i < len(names); i++ {
		dir := path.Join(names[:i]...)
		if target, err := root.Readlink(dir); err == nil {
			return fmt.Sprintf(": %q is a link to %q, and patterns follow no links; use the real path", dir, target)
		}
	}
	return ""
}
