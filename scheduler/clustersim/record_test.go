//go:build linux

package clustersim

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/logqueue"
)

// The marks tell the kinds of line in a history's output apart from the logs of nodes and workers.
const (
	accountMark = "### " // what was done to the cluster
	problemMark = "!!! " // a broken promise
	lateMark    = "??? " // service is late, in a history that may be
	summaryMark = "=== " // the last line
)

// record prints what happens in a history, and remembers the broken promises.
type record struct {
	begun time.Time

	mu       sync.Mutex
	problems map[string]bool // by kind
	counts   map[string]int
}

func newRecord() *record {
	return &record{begun: time.Now(), problems: map[string]bool{}, counts: map[string]int{}}
}

func (r *record) printLine(text string) {
	fmt.Printf("%9.4f %s\n", time.Since(r.begun).Seconds(), strings.ReplaceAll(text, "\n", " "))
}

// say adds a line to the account that a failure shows.
func (r *record) say(format string, args ...any) {
	r.printLine(accountMark + fmt.Sprintf(format, args...))
}

// note adds a line to the full log only.
func (r *record) note(format string, args ...any) { r.printLine("--- " + fmt.Sprintf(format, args...)) }

// count adds one to a figure of the summary.
func (r *record) count(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[name]++
}

// report records the first broken promise of each kind. The history goes on.
func (r *record) report(kind, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.problems[kind] {
		r.problems[kind] = true
		r.printLine(problemMark + kind + ": " + fmt.Sprintf(format, args...))
	}
}

// abort records a broken promise, and ends the history.
func (r *record) abort(kind, format string, args ...any) {
	r.report(kind, format, args...)
	r.finish()
}

// finish prints the summary, and ends the process.
func (r *record) finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	summary := fmt.Sprintf("seconds=%.0f", time.Since(r.begun).Seconds())
	for _, name := range slices.Sorted(maps.Keys(r.counts)) {
		summary += fmt.Sprintf(" %s=%d", name, r.counts[name])
	}
	fmt.Println(summaryMark + summary)
	endProcess(min(len(r.problems), 1))
}

// must ends the history if the simulation's own work fails.
func must(err error) {
	if err != nil {
		panic(fmt.Sprint("simulation: ", err))
	}
}

// logger prints the log of one process while it lives.
type logger struct {
	hclog.Logger
	record  *record
	owner   *endpoint
	observe func(message string, args []any)
	stderr  io.Writer // as a daemon sets it up; see blockLogs
}

// fullPipe is the standard error of a process. A write waits until the log's reader runs.
type fullPipe struct{ owner *endpoint }

func (p fullPipe) Write(line []byte) (int, error) {
	p.owner.host.logReader.pass(p.owner.dead)
	return len(line), nil
}

func newLogger(r *record, owner *endpoint, observe func(message string, args []any)) *logger {
	stderr := logqueue.New(fullPipe{owner}, func(io.Writer) hclog.Logger { return hclog.NewNullLogger() })
	return &logger{Logger: hclog.NewNullLogger(), record: r, owner: owner, observe: observe, stderr: stderr}
}

func (l *logger) Named(string) hclog.Logger         { return l }
func (l *logger) ResetNamed(string) hclog.Logger    { return l }
func (l *logger) With(...any) hclog.Logger          { return l }
func (l *logger) Debug(message string, args ...any) { l.Log(hclog.Debug, message, args...) }
func (l *logger) Info(message string, args ...any)  { l.Log(hclog.Info, message, args...) }
func (l *logger) Warn(message string, args ...any)  { l.Log(hclog.Warn, message, args...) }
func (l *logger) Error(message string, args ...any) { l.Log(hclog.Error, message, args...) }

func (l *logger) Log(_ hclog.Level, message string, args ...any) {
	if l.owner.isDead() {
		return
	}
	l.observe(message, args)
	line := l.owner.host.name + " " + message
	for i := 0; i+1 < len(args); i += 2 {
		value := args[i+1]
		if format, ok := value.(hclog.Format); ok {
			value = fmt.Sprintf(format[0].(string), format[1:]...)
		}
		line += fmt.Sprintf(" %v=%v", args[i], value)
	}
	l.record.printLine(line)
	fmt.Fprintln(l.stderr, line)
}
