package ui

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func OrUnknown(text string) string { return cmp.Or(text, "unknown") }

// DashUnless returns text if the value is known, and a dash otherwise.
func DashUnless(known bool, text string) string {
	if known {
		return text
	}
	return "-"
}

func FormatDateTime(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05") }

func FormatTimeOfDay(ms int64) string { return time.UnixMilli(ms).Format("15:04:05") }

func FormatRate(r float64) string {
	if r == 0 {
		return "removed"
	}
	return strconv.FormatFloat(r, 'g', 6, 64)
}

func FormatWorkerCount(p *pb.Pool) string {
	return fmt.Sprintf("%d of %d", p.WorkersConnected, p.WorkersKnown)
}

// DescribeWorkerState is a worker's state in a few words.
func DescribeWorkerState(w *pb.Worker) string {
	state := WorkerState(w)
	if w.Pause != nil && state != statename.WorkerPaused {
		state += ", paused"
	}
	if w.RelayedBy != "" {
		state += " via " + Clip(w.RelayedBy, 12)
	}
	return state
}

// ShowWrapped shows a text in as many rows as it needs, or none if it is empty.
func ShowWrapped(t *Table, title, text string) {
	if text == "" {
		return
	}
	for i, line := range Wrap(text, 64) {
		t.Row([]string{title, ""}[min(i, 1)], line)
	}
}

func ShowPause(t *Table, p *pb.Pause) {
	if p == nil {
		return
	}
	text := "for " + t.Ago(p.SinceMs)
	if p.Reason != "" {
		text += ": " + p.Reason
	}
	for i, line := range Wrap(text, 64) {
		t.Row([]string{"paused", ""}[min(i, 1)], line)
	}
}

// DescribeCallError says in one line why a call to one node failed.
func DescribeCallError(err error) string {
	if down, isDown := errors.AsType[*client.UnavailableError](err); isDown && len(down.Nodes) == 1 && down.Nodes[0].Err != nil {
		err = down.Nodes[0].Err
	}
	return Clean(client.Brief(err))
}

// FormatVersion formats a version with its commit and date.
func FormatVersion(version string, r *pb.Revision) string {
	return fmt.Sprintf("%s (commit %s, date %s)",
		OrUnknown(version), OrUnknown(Clean(r.GetCommit()[:min(len(r.GetCommit()), 12)])), OrUnknown(CommitDay(r)))
}

// CommitDay is the date of a commit.
func CommitDay(r *pb.Revision) string {
	if r.GetCommittedMs() == 0 {
		return ""
	}
	return time.UnixMilli(r.GetCommittedMs()).UTC().Format(time.DateOnly)
}

// ListNames names the first files of a list, quoted where a shell would need that.
func ListNames(names []string) string {
	const maxNames = 10
	text := Clean(CommandLine(names[:min(maxNames, len(names))]))
	if len(names) > maxNames {
		text += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	return text
}

// AbbreviateNames lists the first few names.
func AbbreviateNames(names []string) string {
	const maxNames = 5
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}

// DisplayName quotes a file's name if it is not plain text.
func DisplayName(name string) string {
	isUnprintable := func(r rune) bool { return !strconv.IsPrint(r) }
	if !utf8.ValidString(name) || strings.HasPrefix(name, `"`) || strings.ContainsFunc(name, isUnprintable) {
		return strconv.Quote(name)
	}
	return name
}

// DescribeBackups tells the user where their own versions of overwritten files are kept.
func DescribeBackups(dir string) string {
	return "your versions stay for a day in " + CommandLine([]string{dir})
}

// DescribeLeftOut says that a job's artifacts lack some files; see pb.Artifacts.LeftOutFiles.
func DescribeLeftOut(files int64) string {
	return fmt.Sprintf("%s missing: the command left out what its user had already. %s names the jobs that stored those files",
		Count(int(files), "file is", "files are"), layers.LeftOutList)
}
