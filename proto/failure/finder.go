// Package failure finds out why a build failed: the first real error in its log, and the failed
// tests in its JUnit reports.
//
// It reads a log once, with bounded memory. All text that it returns is safe to show on a terminal.
// It knows the usual output of Go, gotestsum, gcc, clang, AddressSanitizer, cargo, cargo-nextest, pytest,
// unittest, node:test, Jest, Mocha and dune. For anything else it returns the last lines.
package failure

import (
	"bytes"
	"cmp"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/term"
)

const (
	maxLines     = 16      // most lines of the log in an excerpt
	maxWidth     = 300     // most characters in a line of an excerpt
	maxLineBytes = 8 << 10 // bytes examined per line; enough for a go test -json event
	lastLines    = 10      // lines shown for a log without a recognized error
	recentLines  = 32
)

// rawLine is a log line whose text is in a buffer that is reused. Use copyToLine to keep it.
type rawLine struct {
	number   int
	position int // as in Line
	text     []byte
}

func (l rawLine) copyToLine() Line {
	text := term.Text(l.text[:min(len(l.text), 4*maxWidth+4)])
	return Line{Number: l.number, Text: shortenText(string(text)), position: l.position}
}

// shortenText cleans text, and shortens it to maxWidth characters. It does not count columns: a client must
// show just the text that the job's worker has searched for secrets, whatever their releases are.
func shortenText(text string) string {
	characters := []rune(term.Clean(text))
	if len(characters) > maxWidth {
		return string(characters[:maxWidth-1]) + term.Ellipsis
	}
	return string(characters)
}

// Finder looks for the first error in a log that is written to it. The zero value is ready.
//
// Passing tests print errors too, so a compiler message or a panic starts as an unproven candidate.
// A later line saying that a test passed drops the candidate. A line saying that the build stopped
// proves it.
type Finder struct {
	partial []byte               // the start of a line whose newline has not arrived yet
	number  int                  // of the current line
	recent  [recentLines]rawLine // ring buffer of the latest non-blank lines
	count   int                  // how many lines were ever added to recent
	goTests goTests              // the running tests of go test -v
	inTests bool                 // inside pytest's list of failures
	started bool                 // the worker's opening lines are over
	dirs    enteredDirs

	inProcesses bool // inside the process list that the worker prints at the time limit
	services    serviceLines

	goEvents    goEvents // the running packages of go test -json
	isGoPackage bool     // this Finder reads the output of one package of go test -json
	inSplitLine bool     // that package's last event held only part of a line

	goSummary    goSummary
	nextestTries nextestTries

	best *candidate // the error to show so far; nil: none
}

// Write reads the next bytes of the log. It never fails.
func (f *Finder) Write(data []byte) (int, error) {
	for line := range bytes.Lines(data) {
		if f.IsDone() && !f.best.needsGoPackage() {
			break
		}
		ended := line[len(line)-1] == '\n'
		if ended && len(f.partial) == 0 && len(line) <= maxLineBytes {
			f.addLine(line)
			continue
		}
		if i := bytes.LastIndexByte(line[:max(len(line)-2, 0)], '\r'); i >= 0 && len(f.partial)+len(line) > maxLineBytes {
			// This is a long progress bar: keep only the text after the last \r.
			f.partial = f.partial[:0]
			line = line[i:]
		}
		f.partial = append(f.partial, line[:min(len(line), maxLineBytes-len(f.partial))]...)
		if ended {
			f.addLine(f.partial)
			f.partial = f.partial[:0]
		}
	}
	return len(data), nil
}

// IsDone reports whether the rest of the log cannot change the excerpt's lines.
func (f *Finder) IsDone() bool {
	if f.best == nil {
		return false
	}
	return f.best.proven && f.best.closed && !f.awaitsSummary()
}

// addLine takes the next line of the log. It unwraps an event of go test -json, removes terminal codes, and
// drops lines that are not the build's own output. It searches the line for a failure, and keeps it among the
// recent lines.
func (f *Finder) addLine(text []byte) {
	f.number++
	event := goEvent{}
	isEvent := false
	if !f.isGoPackage && !f.goTests.isRunning() {
		event, isEvent = parseGoEvent(text)
	}
	if isEvent {
		text = []byte(event.Output)
		if f.best == nil || !f.best.proven {
			f.considerCandidate(f.goEvents.addEvent(f.number, event))
		}
	}
	text = bytes.TrimRight(text, "\r\n")
	if bytes.IndexByte(text, 0x1b) >= 0 || bytes.IndexByte(text, '\r') >= 0 {
		text = term.Text(text)
	}
	line := rawLine{f.number, f.count + 1, bytes.TrimRight(text, " \t")}
	if len(line.text) == 0 || f.isAboutProcesses(line.text) || f.services.isHiding(line.text) {
		return
	}
	isFromWorker := isClosingLine(line.text) || (!f.started && IsOpeningLine(line.text))
	if isFromWorker {
		return
	}
	f.started = f.started || !IsWorkersLine(line.text)
	if !isEvent {
		f.searchLine(line)
	}
	slot := &f.recent[f.count%recentLines]
	slot.number = line.number
	slot.position = line.position
	slot.text = append(slot.text[:0], line.text...)
	f.count++
}

// isAboutProcesses reports whether a line belongs to the worker's list of processes that were still
// running. The list is skipped, because the processes' arguments may look like errors.
func (f *Finder) isAboutProcesses(text []byte) bool {
	f.inProcesses = string(text) == logtext.RunningProcesses || (f.inProcesses && listedProcess.Match(text))
	return f.inProcesses
}

var listedProcess = re(`^ *(\d+  |and \d+ more$)`)

// searchLine lets the best candidate so far take a line as its continuation. Unless that candidate is proven,
// it also judges whether the line begins a better one.
func (f *Finder) searchLine(line rawLine) {
	f.dirs.addLine(line.text)
	if c := f.best; c != nil && c.ctestNumber != "" && !c.proven {
		f.followCTest(line)
	} else if c != nil && !c.closed {
		c.addNextLine(f, line)
	}
	if f.best == nil || !f.best.proven {
		f.judgeLine(line)
	}
	if f.awaitsSummary() {
		f.followSummary(line)
	}
	if f.best.needsGoPackage() {
		f.best.noteGoPackage(line.text)
	}
}

// judgeLine checks whether a line begins a new error, or proves or clears the current candidate.
func (f *Finder) judgeLine(line rawLine) {
	if c := cmp.Or(f.goTests.addLine(line), f.nextestTries.addLine(f, line)); c != nil {
		f.considerCandidate(c)
		return
	}
	if f.best != nil && !f.goTests.isRunning() && proof.Match(line.text) {
		f.best.proven = true
		return
	}
	if f.best != nil && passedLine.Match(line.text) {
		f.best = nil
		return
	}
	if line.text[0] == '=' && bytes.HasPrefix(line.text, []byte("====")) {
		f.inTests = pytestFailures.Match(line.text)
	}
	f.considerCandidate(cmp.Or(f.beginPackageFailure(line), f.beginCTestFailure(line), f.beginCandidate(line)))
}

// considerCandidate makes c the best candidate if there is none yet, or if c is proven. So the first of several
// unproven errors stays. c may be nil.
func (f *Finder) considerCandidate(c *candidate) {
	if c != nil && (f.best == nil || c.proven) {
		f.best = c
		c.dir = f.dirs.current()
	}
}

// linesBefore returns up to n of the lines before the current one, leaving out blank ones.
func (f *Finder) linesBefore(n int) (lines []Line) {
	for i := max(f.count-min(n, recentLines), 0); i < f.count; i++ {
		lines = append(lines, f.recent[i%recentLines].copyToLine())
	}
	return lines
}

// Excerpt returns the result. Call it after the last Write.
func (f *Finder) Excerpt() Excerpt {
	if len(f.partial) > 0 {
		f.addLine(f.partial)
		f.partial = nil
	}
	if f.best == nil || !f.best.proven {
		f.considerCandidate(f.goEvents.findUnfinished())
	}
	if f.best != nil {
		return f.best.excerpt()
	}
	e := Excerpt{Lines: f.linesBefore(lastLines)}
	if len(e.Lines) > 0 {
		e.Line = e.Lines[len(e.Lines)-1].Number
	}
	return e
}

// IsOpeningLine reports whether a line looks like those that a worker writes before the build's output.
func IsOpeningLine(text []byte) bool {
	return hasAnyPrefix(text, logtext.BuildingOn, logtext.Fetching, logtext.Unpacked, logtext.CheckingOut, logtext.Merging,
		logtext.UpdatingSubmodules, logtext.BasedOn, logtext.PrivateNetwork)
}

// IsWorkersLine reports whether a line looks like those that a worker writes during or after the build.
func IsWorkersLine(text []byte) bool {
	return isClosingLine(text) || hasAnyPrefix(text, "weir: ", logtext.Notice, logtext.TimeLimit, logtext.JobOutput)
}

// isClosingLine reports whether a line is one of the worker's final messages about the attempt's
// files, times or outcome.
func isClosingLine(text []byte) bool {
	return hasAnyPrefix(text, logtext.JobSucceeded, logtext.JobFailed, logtext.JobCancelled, logtext.JobStopped,
		logtext.Time+"waiting ", logtext.Artifacts, logtext.Caches, logtext.StoredArtifacts, logtext.NoArtifacts,
		logtext.WaitingToStore, logtext.JobDirectory, logtext.ArtifactsNotStoredYet) ||
		(hasAnyPrefix(text, logtext.Cache) && cacheLine.Match(text))
}

var cacheLine = re(`^` + logtext.Cache + `\S+: \S`)

func hasAnyPrefix(text []byte, prefixes ...string) bool {
	for _, p := range prefixes {
		if len(text) >= len(p) && text[0] == p[0] && string(text[:len(p)]) == p {
			return true
		}
	}
	return false
}
