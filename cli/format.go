package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

func orUnknown(text string) string { return cmp.Or(text, "unknown") }

// dashUnless returns text if the value is known, and a dash otherwise.
func dashUnless(known bool, text string) string {
	if known {
		return text
	}
	return "-"
}

func formatDateTime(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05") }

func formatTimeOfDay(ms int64) string { return time.UnixMilli(ms).Format("15:04:05") }

func formatRate(r float64) string {
	if r == 0 {
		return "removed"
	}
	return strconv.FormatFloat(r, 'g', 6, 64)
}

func formatWorkerCount(p *pb.Pool) string {
	return fmt.Sprintf("%d of %d", p.WorkersConnected, p.WorkersKnown)
}

// workerState is a worker's state in a few words.
func workerState(w *pb.Worker) string {
	state := ui.WorkerState(w)
	if w.Pause != nil && state != "paused" {
		state += ", paused"
	}
	if w.RelayedBy != "" {
		state += " via " + ui.Clip(w.RelayedBy, 12)
	}
	return state
}

// showWrapped shows a text in as many rows as it needs, or none if it is empty.
func showWrapped(t *ui.Table, title, text string) {
	if text == "" {
		return
	}
	for i, line := range ui.Wrap(text, 64) {
		t.Row([]string{title, ""}[min(i, 1)], line)
	}
}

func showPause(t *ui.Table, p *pb.Pause) {
	if p == nil {
		return
	}
	text := "for " + t.Ago(p.SinceMs)
	if p.Reason != "" {
		text += ": " + p.Reason
	}
	for i, line := range ui.Wrap(text, 64) {
		t.Row([]string{"paused", ""}[min(i, 1)], line)
	}
}

// describeCallError says in one line why a call to one node failed.
func describeCallError(err error) string {
	var down *client.UnavailableError
	if errors.As(err, &down) && len(down.Nodes) == 1 && down.Nodes[0].Err != nil {
		err = down.Nodes[0].Err
	}
	return ui.Clean(client.Brief(err))
}

// formatVersion formats a version with its commit and date.
func formatVersion(version string, r *pb.Revision) string {
	return fmt.Sprintf("%s (commit %s, date %s)", orUnknown(version), orUnknown(ui.Clean(r.GetCommit()[:min(len(r.GetCommit()), 12)])), orUnknown(commitDay(r)))
}

// commitDay is the date of a commit.
func commitDay(r *pb.Revision) string {
	if r.GetCommittedMs() == 0 {
		return ""
	}
	return time.UnixMilli(r.GetCommittedMs()).UTC().Format(time.DateOnly)
}

// listNames names the first files of a list, quoted where a shell would need that.
func listNames(names []string) string {
	const most = 10
	text := ui.Clean(ui.CommandLine(names[:min(most, len(names))]))
	if len(names) > most {
		text += fmt.Sprintf(" and %d more", len(names)-most)
	}
	return text
}

// abbreviateNames lists the first few names.
func abbreviateNames(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// displayName quotes a file's name if it is not plain text.
func displayName(name string) string {
	if !utf8.ValidString(name) || strings.HasPrefix(name, `"`) || strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
