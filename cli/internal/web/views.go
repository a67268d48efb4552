package web

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"html/template"
	"io"
	"path"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/internal/protocol/phasetext"
	"github.com/weirbuild/weir/proto/pb"
)

var errBadRequest = errors.New("invalid request")

// page is the data passed to a template.
type page struct {
	view       string // the template's name
	status     int    // HTTP status of the response; 0 means 200
	Title      string
	Command    string // the equivalent weir command
	RefreshMs  int    // refresh interval; 0 disables refreshing
	FullWindow bool   // the page fills the window
	Data       any
	Notice     string // result of the last action
	Retry      bool   // the error may be temporary; the browser reloads the page once it clears
	Stale      bool   // the data comes from a node that may be out of date

	Root, Assets, Path string  // the prefix of all URLs, the hash of the static files, and the request's own URL
	Viewer             *viewer // nil if nobody is signed in
}

// Nonce returns a token for a form that must not take effect twice. When live.js refreshes the
// page, it keeps the form's original token.
func (p *page) Nonce() string { return rand.Text() }

// PoolURL returns the URL to link to for a pool: its page, or its jobs if the viewer may not see
// that page.
func (p *page) PoolURL(pool string) string { return p.Root + poolPath(p.Viewer, pool) }

// WorkerURL returns the URL to link to for a worker: its page, or its jobs if the viewer may not
// see that page.
func (p *page) WorkerURL(pool, name string) string { return p.Root + workerPath(p.Viewer, pool, name) }

// ListsJobs reports whether this is the job list, which has its own search box.
func (p *page) ListsJobs() bool { return p.view == "jobs" }

// InSection reports whether the page belongs to a section of the navigation bar.
func (p *page) InSection(section string) bool {
	_, rest, _ := strings.Cut(p.Path, p.Root+"/")
	first, _, _ := strings.Cut(strings.SplitN(rest, "?", 2)[0], "/")
	return strings.TrimSuffix(first, "s") == strings.TrimSuffix(section, "s")
}

// views holds the templates by file name.
type views map[string]*template.Template

func parseViews() (views, error) {
	all := views{}
	names, err := files.ReadDir("pages")
	if err != nil {
		return nil, err
	}
	for _, f := range names {
		name := strings.TrimSuffix(f.Name(), ".html")
		if name == "layout" || name == "parts" {
			continue
		}
		t, err := template.New("layout.html").Funcs(templateFuncs).ParseFS(files, "pages/layout.html",
			"pages/parts.html", path.Join("pages", f.Name()))
		if err != nil {
			return nil, fmt.Errorf("page %s: %w", name, err)
		}
		all[name] = t
	}
	return all, nil
}

func (v views) execute(w io.Writer, p *page) error {
	t := v[p.view]
	if t == nil {
		return fmt.Errorf("there is no template %q", p.view)
	}
	return t.Execute(w, p)
}

// templateFuncs are the functions available to templates.
var templateFuncs = template.FuncMap{
	"ago":        formatAgo,
	"moment":     formatTime,
	"took":       formatElapsed,
	"short":      func(ms int64) string { return ui.Short(time.Duration(ms) * time.Millisecond) },
	"mark":       jobLabel,
	"outcome":    outcomeLabel,
	"size":       ui.Size,
	"count":      formatCount,
	"number":     formatNumber,
	"kindNames":  kindname.FormatAll,
	"join":       strings.Join,
	"clip":       ui.Clip,
	"shareCells": ui.ShareCells,
	"line":       newJobLine,
	"clock": func(at int64) template.HTML {
		return timeElement(at*1000, "clock", time.Unix(at, 0).Format(time.TimeOnly))
	},
	"kind":         func(k pb.OutcomeKind) stateLabel { return outcomeLabel(&pb.Outcome{Kind: k}) },
	"worker":       workerLabel,
	"blame":        ui.DescribeBlame,
	"spelled":      ui.AuditDetail,
	"labels":       formatLabels,
	"last":         lastAttempt,
	"why":          outcomeCause,
	"measurements": phasetext.FormatWithUsage[*pb.Phase],
}

// outcomeCause explains the outcome of an attempt or a job. It returns "" if the state says it all.
func outcomeCause(o *pb.Outcome) string {
	switch {
	case o.GetSignal() != "":
		return "killed by " + o.Signal + ui.Why(o)
	case o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && o.ExitCode != 0:
		return fmt.Sprintf("exit code %d%s", o.ExitCode, ui.Why(o))
	}
	return strings.TrimPrefix(ui.Why(o), ": ")
}

// formatCount formats an integer of any type with the singular or plural noun.
func formatCount(n any, one, many string) string {
	if toInt64(n) == 1 {
		return "1 " + one
	}
	return formatNumber(n) + " " + many
}

// formatNumber groups the digits of large numbers.
func formatNumber(n any) string {
	text := strconv.FormatInt(toInt64(n), 10)
	if len(text) > 4 {
		for i := len(text) - 3; i > 0; i -= 3 {
			text = text[:i] + "\u202f" + text[i:]
		}
	}
	return text
}

func toInt64(n any) int64 {
	v := reflect.ValueOf(n)
	if v.CanUint() {
		return int64(v.Uint())
	}
	return v.Int()
}

// formatAgo renders a time relative to now, with the absolute time as its tooltip.
func formatAgo(ms int64) template.HTML {
	if ms == 0 {
		return "–"
	}
	return timeElement(ms, "ago", ui.Short(time.Since(time.UnixMilli(ms)))+" ago")
}

// formatTime renders a time of day, with the date if it is more than 20 hours ago.
func formatTime(ms int64) template.HTML {
	if ms == 0 {
		return "–"
	}
	t := time.UnixMilli(ms)
	if time.Since(t) > 20*time.Hour {
		return timeElement(ms, "date", t.Format("2 Jan 15:04 MST"))
	}
	return timeElement(ms, "clock", t.Format("15:04:05 MST"))
}

// timeElement renders a <time> element in this machine's time zone. live.js rewrites it in the reader's zone,
// in the format that the class names.
func timeElement(ms int64, class, text string) template.HTML {
	t := time.UnixMilli(ms)
	return template.HTML(fmt.Sprintf(`<time class="%s" datetime="%s" title="%s">%s</time>`, // contains no user input
		class, t.UTC().Format(time.RFC3339), t.Format("Mon 2 Jan 2006 15:04:05 -0700"), text))
}

// formatElapsed formats the time between two timestamps; to == 0 means now.
func formatElapsed(from, to int64) string {
	if from == 0 {
		return "–"
	}
	if to == 0 {
		to = time.Now().UnixMilli()
	}
	return ui.Short(time.Duration(to-from) * time.Millisecond)
}

// stateLabel is a state as an icon and a word, so that it can be read without seeing colours.
type stateLabel struct{ Icon, Text string }

func jobLabel(j *pb.Job) stateLabel {
	switch j.State {
	case pb.JobState_JOB_STATE_RUNNING:
		return stateLabel{"run", ui.State(j)}
	case pb.JobState_JOB_STATE_SETTLED:
		return outcomeLabel(j.Outcome)
	}
	return stateLabel{"wait", ui.StateOrWait(j)}
}

func outcomeLabel(o *pb.Outcome) stateLabel {
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_UNSPECIFIED:
		return stateLabel{"run", "running"}
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return stateLabel{"good", "succeeded"}
	case pb.OutcomeKind_OUTCOME_CANCELLED, pb.OutcomeKind_OUTCOME_EVICTED:
		return stateLabel{"off", ui.OutcomeKind(o.Kind)}
	}
	return stateLabel{"bad", ui.OutcomeKind(o.Kind)}
}

// bidiReplacer replaces the bidirectional control characters, which can disguise text by reordering it.
var bidiReplacer = func() *strings.Replacer {
	var pairs []string
	for _, r := range "\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069" {
		pairs = append(pairs, string(r), "\ufffd")
	}
	return strings.NewReplacer(pairs...)
}()

func replaceBidiControls(text []byte) []byte {
	if !bytes.Contains(text, []byte("\u202a")[:2]) && !bytes.Contains(text, []byte("\u061c")) && !bytes.Contains(text, []byte("\u2066")[:2]) {
		return text
	}
	return []byte(bidiReplacer.Replace(string(text)))
}
