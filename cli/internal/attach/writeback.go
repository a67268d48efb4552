package attach

import (
	"slices"
	"strings"
	"sync"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
)

// DescribeWriteBack returns lines that tell the user which of a command's changes were written to
// the working tree, and which were skipped.
func DescribeWriteBack(a *writeback.Applied) []string {
	var parts []string
	for i, names := range [][]string{a.Changed, slices.Concat(a.Made, a.MadeDirs), a.Deleted} {
		if len(names) > 0 {
			parts = append(parts, []string{"changed ", "made ", "deleted "}[i]+ui.ListNames(names))
		}
	}
	if a.BackupDir != "" {
		parts = append(parts, ui.DescribeBackups(a.BackupDir))
	}
	if names := a.ListBackdated(); len(names) > 0 {
		parts = append(parts, "the command wrote "+ui.ListNames(names)+" without your latest edits; touch it if a local make misses the change")
	}
	lines := cmdenv.DescribeSkipped(a.Skipped)
	if len(parts) > 0 {
		lines = slices.Insert(lines, 0, strings.Join(parts, "; "))
	}
	if len(a.Unignored) > 0 {
		lines = append(lines, DescribeUnignored(a.Unignored))
	}
	return lines
}

// DescribeUnignored returns a warning about the user's files that git has stopped ignoring, either
// because of a job's changes or during a live session.
func DescribeUnignored(names []string) string {
	return "warning: git no longer ignores " + ui.ListNames(names) + "; weir sends such a file only after git add"
}

// promptNotes collects the messages that arise at a shell's prompt. On a terminal they are held
// until the next Enter, because they would break up the line that the user is typing.
type promptNotes struct {
	print   func(line string)
	areHeld bool

	mu   sync.Mutex
	held []string
}

func (n *promptNotes) addLines(lines ...string) {
	n.mu.Lock()
	n.held = append(n.held, lines...)
	n.mu.Unlock()
	if !n.areHeld {
		n.printHeld()
	}
}

func (n *promptNotes) printHeld() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, line := range n.held {
		n.print(line)
	}
	n.held = nil
}
