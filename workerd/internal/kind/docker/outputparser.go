//go:build linux

package docker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

// progress is one of BuildKit's progress records, with only the fields that are used here.
type progress struct {
	Vertexes []stepProgress
	Logs     []stepOutput
	Warnings []struct{ Short []byte }
}

// stepProgress is the state of a step.
type stepProgress struct {
	Digest    string
	Inputs    []string
	Name      string
	Started   *time.Time
	Completed *time.Time
	Cached    bool
	Error     string
}

// stepOutput is a piece of what a step prints.
type stepOutput struct {
	Vertex string
	Data   []byte
}

// outputParser makes the build log from BuildKit's progress records: each step's name when it starts, then
// its output. When the output of parallel steps interleaves, the name is repeated at each switch.
// outputParser is an io.Writer for the program's whole output.
type outputParser struct {
	out      io.Writer
	request  Request
	stepLogs *stepLogs         // logs of earlier builds; nil: none are kept or replayed
	onStep   func(step string) // called once for each step; may be nil
	// onDownload is called with the image or URL of a step whenever that step's state changes; may be nil.
	onDownload func(source string)
	pushes     bool // this build also pushes the image

	line      []byte // the beginning of an unfinished line
	record    []byte // the lines so far of a record that has several; nil: none has begun
	steps     map[string]*stepState
	current   *stepState
	midLine   bool
	failed    []*stepState // the failed steps, in the order of their failures
	messages  []string     // lines of the program that are not records
	errorLine string       // the program's own error, or its last line that is not a record
}

// stepState is a step of the build.
type stepState struct {
	digest      string
	inputs      []string
	name        string
	key         string // the name under which the step's log is kept; "": not known yet
	usesContext bool   // the step depends on files of the context
	nameLogged  bool   // the step's name has been written to the log
	push        bool

	hasStarted bool
	completed  bool
	cached     bool
	errorText  string
	replayed   bool
	endPull    func() // set while the step resolves or pulls a base image

	masker         *mask.Writer // masks its output before it is interleaved with that of other steps
	foreignVersion int          // of the other jobs' secrets that masker has
	log            bytes.Buffer // the beginning of its masked output
	saved          int          // how many bytes of log are kept for later builds
}

// BuildKit's names for the transfer of the context, and for the push.
const (
	contextStep = "[internal] load build context"
	exportStep  = "exporting to image"
)

// cancelled is the suffix of the errors of steps that were stopped because another step had failed.
const cancelled = "context canceled"

// internalStep matches the names of steps that are not in the Dockerfile. In a build for several
// platforms, they may begin with the platform.
var internalStep = lazyregexp.New(`^\[(?:\S+ )?internal\] `)

// maxLine is far longer than any record.
const maxLine = 64 << 20

// Write implements io.Writer.
func (n *outputParser) Write(p []byte) (int, error) {
	written := len(p)
	for {
		line, rest, ended := bytes.Cut(p, []byte("\n"))
		if len(n.record)+len(n.line)+len(line) > maxLine {
			return 0, fmt.Errorf("read progress records: one is over %d bytes", maxLine)
		}
		n.line = append(n.line, line...)
		if !ended {
			return written, nil
		}
		err := n.parseLine(n.line)
		n.line = n.line[:0]
		p = rest
		if err != nil {
			return 0, err
		}
	}
}

// parseLine reads one line: a record, a part of one, or a message of the program.
func (n *outputParser) parseLine(line []byte) error {
	// BuildKit 0.13 indents its records. Only their first and last lines begin with a brace.
	if n.record != nil || string(line) == "{" {
		n.record = append(n.record, line...)
		if string(line) != "}" {
			return nil
		}
		line = n.record
		n.record = nil
	}
	var r progress
	if !bytes.HasPrefix(line, []byte("{")) || json.Unmarshal(line, &r) != nil {
		return n.logMessage(line)
	}
	return n.handleProgress(r)
}

// logMessage logs a message of the program, unless an earlier try has logged the same.
func (n *outputParser) logMessage(line []byte) error {
	text := strings.TrimSpace(string(line))
	n.recordErrorLine(text)
	n.messages = append(n.messages, text)
	if n.request.Logged[text] {
		return nil
	}
	return n.writeUnderHeading(nil, append(slices.Clone(line), '\n'))
}

// handleProgress logs the changes and the output in a progress record.
func (n *outputParser) handleProgress(r progress) error {
	n.updateSteps(r)
	for _, v := range r.Vertexes {
		s := n.steps[v.Digest]
		if v.Started != nil {
			if err := n.startStep(s); err != nil {
				return err
			}
		}
		if s.completed {
			if err := errors.Join(n.flushFinalOutput(&r, v.Digest), n.finishStep(s)); err != nil {
				return err
			}
		}
	}
	for _, l := range r.Logs {
		if err := n.writeStepOutput(l); err != nil {
			return err
		}
	}
	for _, w := range r.Warnings { // for example, that a base image is for another platform
		if err := n.writeUnderHeading(nil, []byte("WARN: "+oneLine(string(w.Short))+"\n")); err != nil {
			return err
		}
	}
	return nil
}

// updateSteps records new steps and the current state of all steps.
func (n *outputParser) updateSteps(r progress) {
	for _, v := range r.Vertexes {
		if n.steps[v.Digest] == nil {
			s := n.newStep(v.Digest, v.Inputs, oneLine(v.Name))
			if n.onStep != nil {
				n.onStep(s.name)
			}
		}
		s := n.steps[v.Digest] // a step's last entry has its current state
		s.hasStarted = v.Started != nil
		s.completed = v.Completed != nil
		s.cached = v.Cached
		s.errorText = v.Error
		n.trackPull(s, s.hasStarted && !s.completed)
		if n.onDownload != nil {
			n.onDownload(downloadSource(s.name))
		}
	}
}

// flushFinalOutput prints the last output of a finished step, and removes it from the record.
func (n *outputParser) flushFinalOutput(r *progress, digest string) (err error) {
	r.Logs = slices.DeleteFunc(r.Logs, func(l stepOutput) bool {
		if l.Vertex != digest {
			return false
		}
		err = errors.Join(err, n.writeStepOutput(l))
		return true
	})
	return err
}

// writeStepOutput prints the output of a step.
func (n *outputParser) writeStepOutput(l stepOutput) error {
	s := n.steps[l.Vertex]
	if s == nil {
		s = n.newStep(l.Vertex, nil, "[unknown step]")
	}
	if values, version := n.request.overlap.listForeign(s.foreignVersion); version != s.foreignVersion {
		s.masker.SetForeign(values...)
		s.foreignVersion = version
	}
	_, err := s.masker.Write(l.Data)
	return err
}

func (n *outputParser) newStep(digest string, inputs []string, name string) *stepState {
	if n.request.SharedContext != "" && name == "local://"+n.request.SharedContext {
		name = contextStep // BuildKit 0.13 forgets the name of a step that a source policy has changed
	}
	s := &stepState{digest: digest, inputs: inputs, name: name}
	s.push = name == exportStep && n.pushes
	if s.push {
		s.name = "Pushing " + strings.Join(jobkind.Pushes(n.request.Job), ", ")
	}
	if s.push || isCacheImport(name) {
		s.key = s.name // the digest differs in each build
	}
	s.masker = mask.New(stepWriter{n, s}, n.request.MaskedValues...)
	if n.steps == nil {
		n.steps = map[string]*stepState{}
	}
	n.steps[digest] = s
	return s
}

// stepWriter is the writer for a step's output.
type stepWriter struct {
	n *outputParser
	s *stepState
}

func (p stepWriter) Write(text []byte) (int, error) {
	p.s.appendLog(text)
	return len(text), p.n.writeUnderHeading(p.s, text)
}

// recordErrorLine keeps the message that best explains a failure: the program's error, even if other lines
// follow, such as a registry's answer.
func (n *outputParser) recordErrorLine(line string) {
	if line != "" && !strings.HasPrefix(strings.ToLower(n.errorLine), programError) { // buildx writes ERROR in capitals
		n.errorLine = line
	}
}

// assignLogKey chooses the key of a step's log: BuildKit's digest, or a hash of step names if the
// step depends on the context, because its digest is then new in each build.
func (n *outputParser) assignLogKey(s *stepState) {
	if s.key != "" {
		return
	}
	s.key = s.digest
	s.usesContext = s.name == contextStep
	parts := []string{stepNumberPattern.ReplaceAllString(s.name, "")}
	for _, digest := range s.inputs {
		if in := n.steps[digest]; in != nil {
			n.assignLogKey(in)
			s.usesContext = s.usesContext || in.usesContext
			parts = append(parts, in.key)
		}
	}
	if s.usesContext {
		s.key = digestOf(n.request.CacheScope + "\n" + strings.Join(parts, "\n"))
	}
}

// stepNumberPattern matches the number of a step in its stage.
var stepNumberPattern = lazyregexp.New(`^\[([^\]]* )?[0-9]+/[0-9]+\] `)

// startStep logs the name of a step that runs.
func (n *outputParser) startStep(s *stepState) error {
	if s.push && n.request.OnPush != nil {
		n.request.OnPush()
	}
	if s.nameLogged || internalStep.MatchString(s.name) || n.wasLoggedEarlier(s) {
		return nil
	}
	return n.switchToStep(s)
}

// wasLoggedEarlier reports whether an earlier try of this build has logged a step.
func (n *outputParser) wasLoggedEarlier(s *stepState) bool {
	n.assignLogKey(s)
	return n.request.Logged[s.key]
}

// recordLoggedSteps records the steps and messages that the next try need not log again.
func (n *outputParser) recordLoggedSteps() {
	if n.request.Logged == nil {
		return
	}
	for _, text := range n.messages {
		n.request.Logged[text] = true
	}
	for _, s := range n.steps {
		if s.nameLogged && (s.errorText == "" || s.key == s.name) {
			n.assignLogKey(s)
			n.request.Logged[s.key] = true
		}
	}
}

// finishStep handles a completed step. BuildKit often completes a step twice, the first time after its
// cache lookup.
func (n *outputParser) finishStep(s *stepState) error {
	if !s.completed {
		return nil
	}
	if err := s.masker.Flush(); err != nil {
		return err
	}
	switch {
	case s.errorText != "" && isCacheImport(s.name):
		if n.request.OnCacheError != nil {
			n.request.OnCacheError(strings.TrimPrefix(s.name, cacheImportPrefix), s.errorText)
		}
		if s.replayed || n.wasLoggedEarlier(s) {
			return nil
		}
		s.replayed = true
		return n.writeUnderHeading(s, []byte("---> continuing without this cache: "+oneLine(s.errorText)+"\n"))
	case s.errorText != "":
		if !strings.HasSuffix(s.errorText, cancelled) {
			n.failed = append(n.failed, s)
		}
	case s.log.Len() > 0:
		n.saveStepLog(s)
	case s.cached && !s.replayed:
		s.replayed = true
		n.assignLogKey(s)
		return n.replayStepLog(s)
	}
	return nil
}

// saveStepLog keeps a step's log for later builds, if it has grown.
func (n *outputParser) saveStepLog(s *stepState) {
	if n.stepLogs == nil || s.saved == s.log.Len() {
		return
	}
	n.assignLogKey(s)
	s.saved = s.log.Len()
	// Ignore an error, which would stop this build and repeat it. A later build only lacks the step's output.
	_ = n.stepLogs.saveLog(s.key, n.sourcesOf(s), s.log.Bytes())
}

// sourcesOf returns what a step's log depends on besides its key.
func (n *outputParser) sourcesOf(s *stepState) string {
	if s.usesContext {
		return n.request.Sources
	}
	return ""
}

// replayStepLog logs that a step was cached, with its last log if that was kept.
func (n *outputParser) replayStepLog(s *stepState) error {
	if internalStep.MatchString(s.name) || n.wasLoggedEarlier(s) {
		return nil
	}
	var log []byte
	same := false
	if n.stepLogs != nil {
		log, same = n.stepLogs.loadLog(s.key, n.sourcesOf(s))
	}
	note := "---> cached"
	switch {
	case len(log) == 0:
	case same:
		note = "---> cached; its log:"
	default:
		note = "---> cached; log of its last run here, with other sources or build arguments:"
	}
	return n.writeUnderHeading(s, append([]byte(note+"\n"), log...))
}

// writeUnderHeading writes to the log, after the step's name if another step wrote last.
func (n *outputParser) writeUnderHeading(s *stepState, text []byte) error {
	if len(text) == 0 {
		return nil
	}
	if s != n.current || (s != nil && !s.nameLogged) {
		if err := n.switchToStep(s); err != nil {
			return err
		}
	}
	n.midLine = text[len(text)-1] != '\n'
	return n.writeLog(text)
}

// switchToStep logs the name of the step whose lines follow. A nil step stands for the program itself.
func (n *outputParser) switchToStep(s *stepState) error {
	n.current = s
	text := ""
	if n.midLine {
		text = "\n"
		n.midLine = false
	}
	if s != nil {
		text += s.name + "\n"
		s.nameLogged = true
	}
	return n.writeLog([]byte(text))
}

func (n *outputParser) writeLog(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	if _, err := n.out.Write(text); err != nil {
		return fmt.Errorf("write log: %w", err)
	}
	return nil
}

// maxStepLog is how many bytes of a step's log are kept for later builds.
const maxStepLog = 1 << 20

func (s *stepState) appendLog(data []byte) {
	s.log.Write(data[:min(len(data), maxStepLog-s.log.Len())])
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
