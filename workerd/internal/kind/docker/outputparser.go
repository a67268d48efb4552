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

	line      []byte                // the beginning of an unfinished line
	record    []byte                // the lines so far of a record that has several; nil: none has begun
	steps     map[string]*stepState // by digest
	current   *stepState            // the step that wrote to the log last; nil: the program itself
	midLine   bool                  // the log does not end with a newline
	failed    []*stepState          // the failed steps, in the order of their failures
	messages  []string              // lines of the program that are not records
	errorLine string                // the program's own error, or its last line that is not a record
}

// stepState is a step of the build.
type stepState struct {
	digest      string
	inputs      []string // the digests of the steps that it depends on
	name        string
	key         string // the name under which the step's log is kept; "": not known yet
	usesContext bool   // the step depends on files of the context
	nameLogged  bool   // the step's name has been written to the log
	push        bool   // the step pushes the image

	hasStarted bool
	completed  bool
	cached     bool
	errorText  string
	replayed   bool   // the log already says that it was cached, or that its cache import failed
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
func (op *outputParser) Write(p []byte) (int, error) {
	written := len(p)
	for {
		line, rest, ended := bytes.Cut(p, []byte("\n"))
		if len(op.record)+len(op.line)+len(line) > maxLine {
			return 0, fmt.Errorf("read progress records: one is over %d bytes", maxLine)
		}
		op.line = append(op.line, line...)
		if !ended {
			return written, nil
		}
		err := op.parseLine(op.line)
		op.line = op.line[:0]
		p = rest
		if err != nil {
			return 0, err
		}
	}
}

// parseLine reads one line: a record, a part of one, or a message of the program.
func (op *outputParser) parseLine(line []byte) error {
	// BuildKit 0.13 indents its records. Only their first and last lines begin with a brace.
	if op.record != nil || string(line) == "{" {
		op.record = append(op.record, line...)
		if string(line) != "}" {
			return nil
		}
		line = op.record
		op.record = nil
	}
	var r progress
	if !bytes.HasPrefix(line, []byte("{")) || json.Unmarshal(line, &r) != nil {
		return op.logMessage(line)
	}
	return op.handleProgress(r)
}

// logMessage logs a message of the program, unless an earlier try has logged the same.
func (op *outputParser) logMessage(line []byte) error {
	text := strings.TrimSpace(string(line))
	op.recordErrorLine(text)
	op.messages = append(op.messages, text)
	if op.request.Logged[text] {
		return nil
	}
	return op.writeUnderHeading(nil, append(slices.Clone(line), '\n'))
}

// handleProgress logs the changes and the output in a progress record.
func (op *outputParser) handleProgress(r progress) error {
	op.updateSteps(r)
	for _, v := range r.Vertexes {
		s := op.steps[v.Digest]
		if v.Started != nil {
			if err := op.startStep(s); err != nil {
				return err
			}
		}
		if s.completed {
			if err := errors.Join(op.flushFinalOutput(&r, v.Digest), op.finishStep(s)); err != nil {
				return err
			}
		}
	}
	for _, l := range r.Logs {
		if err := op.writeStepOutput(l); err != nil {
			return err
		}
	}
	for _, w := range r.Warnings { // for example, that a base image is for another platform
		if err := op.writeUnderHeading(nil, []byte("WARN: "+oneLine(string(w.Short))+"\n")); err != nil {
			return err
		}
	}
	return nil
}

// updateSteps records new steps and the current state of all steps.
func (op *outputParser) updateSteps(r progress) {
	for _, v := range r.Vertexes {
		if op.steps[v.Digest] == nil {
			s := op.newStep(v.Digest, v.Inputs, oneLine(v.Name))
			if op.onStep != nil {
				op.onStep(s.name)
			}
		}
		s := op.steps[v.Digest] // a step's last entry has its current state
		s.hasStarted = v.Started != nil
		s.completed = v.Completed != nil
		s.cached = v.Cached
		s.errorText = v.Error
		op.trackPull(s, s.hasStarted && !s.completed)
		if op.onDownload != nil {
			op.onDownload(downloadSource(s.name))
		}
	}
}

// flushFinalOutput prints the last output of a finished step, and removes it from the record.
func (op *outputParser) flushFinalOutput(r *progress, digest string) (err error) {
	r.Logs = slices.DeleteFunc(r.Logs, func(l stepOutput) bool {
		if l.Vertex != digest {
			return false
		}
		err = errors.Join(err, op.writeStepOutput(l))
		return true
	})
	return err
}

// writeStepOutput prints the output of a step.
func (op *outputParser) writeStepOutput(l stepOutput) error {
	s := op.steps[l.Vertex]
	if s == nil {
		s = op.newStep(l.Vertex, nil, "[unknown step]")
	}
	if values, version := op.request.overlap.listForeign(s.foreignVersion); version != s.foreignVersion {
		s.masker.SetForeign(values...)
		s.foreignVersion = version
	}
	_, err := s.masker.Write(l.Data)
	return err
}

func (op *outputParser) newStep(digest string, inputs []string, name string) *stepState {
	if op.request.SharedContext != "" && name == "local://"+op.request.SharedContext {
		name = contextStep // BuildKit 0.13 forgets the name of a step that a source policy has changed
	}
	s := &stepState{digest: digest, inputs: inputs, name: name}
	s.push = name == exportStep && op.pushes
	if s.push {
		s.name = "Pushing " + strings.Join(jobkind.Pushes(op.request.Job), ", ")
	}
	if s.push || isCacheImport(name) {
		s.key = s.name // the digest differs in each build
	}
	s.masker = mask.New(stepWriter{op, s}, op.request.MaskedValues...)
	if op.steps == nil {
		op.steps = map[string]*stepState{}
	}
	op.steps[digest] = s
	return s
}

// stepWriter is the writer for a step's output.
type stepWriter struct {
	n *outputParser
	s *stepState
}

func (w stepWriter) Write(text []byte) (int, error) {
	w.s.appendLog(text)
	return len(text), w.n.writeUnderHeading(w.s, text)
}

// recordErrorLine keeps the message that best explains a failure: the program's error, even if other lines
// follow, such as a registry's answer.
func (op *outputParser) recordErrorLine(line string) {
	if line != "" && !strings.HasPrefix(strings.ToLower(op.errorLine), programError) { // buildx writes ERROR in capitals
		op.errorLine = line
	}
}

// assignLogKey chooses the key of a step's log: BuildKit's digest, or a hash of step names if the
// step depends on the context, because its digest is then new in each build.
func (op *outputParser) assignLogKey(s *stepState) {
	if s.key != "" {
		return
	}
	s.key = s.digest
	s.usesContext = s.name == contextStep
	parts := []string{stepNumberPattern.ReplaceAllString(s.name, "")}
	for _, digest := range s.inputs {
		if in := op.steps[digest]; in != nil {
			op.assignLogKey(in)
			s.usesContext = s.usesContext || in.usesContext
			parts = append(parts, in.key)
		}
	}
	if s.usesContext {
		s.key = digestOf(op.request.CacheScope + "\n" + strings.Join(parts, "\n"))
	}
}

// stepNumberPattern matches the number of a step in its stage.
var stepNumberPattern = lazyregexp.New(`^\[([^\]]* )?[0-9]+/[0-9]+\] `)

// startStep logs the name of a step that runs.
func (op *outputParser) startStep(s *stepState) error {
	if s.push && op.request.OnPush != nil {
		op.request.OnPush()
	}
	if s.nameLogged || internalStep.MatchString(s.name) || op.wasLoggedEarlier(s) {
		return nil
	}
	return op.switchToStep(s)
}

// wasLoggedEarlier reports whether an earlier try of this build has logged a step.
func (op *outputParser) wasLoggedEarlier(s *stepState) bool {
	op.assignLogKey(s)
	return op.request.Logged[s.key]
}

// recordLoggedSteps records the steps and messages that the next try need not log again.
func (op *outputParser) recordLoggedSteps() {
	if op.request.Logged == nil {
		return
	}
	for _, text := range op.messages {
		op.request.Logged[text] = true
	}
	for _, s := range op.steps {
		if s.nameLogged && (s.errorText == "" || s.key == s.name) {
			op.assignLogKey(s)
			op.request.Logged[s.key] = true
		}
	}
}

// finishStep handles a completed step. BuildKit often completes a step twice, the first time after its
// cache lookup.
func (op *outputParser) finishStep(s *stepState) error {
	if !s.completed {
		return nil
	}
	if err := s.masker.Flush(); err != nil {
		return err
	}
	switch {
	case s.errorText != "" && isCacheImport(s.name):
		if op.request.OnCacheError != nil {
			op.request.OnCacheError(strings.TrimPrefix(s.name, cacheImportPrefix), s.errorText)
		}
		if s.replayed || op.wasLoggedEarlier(s) {
			return nil
		}
		s.replayed = true
		return op.writeUnderHeading(s, []byte("---> continuing without this cache: "+oneLine(s.errorText)+"\n"))
	case s.errorText != "":
		if !strings.HasSuffix(s.errorText, cancelled) {
			op.failed = append(op.failed, s)
		}
	case s.log.Len() > 0:
		op.saveStepLog(s)
	case s.cached && !s.replayed:
		s.replayed = true
		op.assignLogKey(s)
		return op.replayStepLog(s)
	}
	return nil
}

// saveStepLog keeps a step's log for later builds, if it has grown.
func (op *outputParser) saveStepLog(s *stepState) {
	if op.stepLogs == nil || s.saved == s.log.Len() {
		return
	}
	op.assignLogKey(s)
	s.saved = s.log.Len()
	// Ignore an error, which would stop this build and repeat it. A later build only lacks the step's output.
	_ = op.stepLogs.saveLog(s.key, op.sourcesOf(s), s.log.Bytes())
}

// sourcesOf returns what a step's log depends on besides its key.
func (op *outputParser) sourcesOf(s *stepState) string {
	if s.usesContext {
		return op.request.Sources
	}
	return ""
}

// replayStepLog logs that a step was cached, with its last log if that was kept.
func (op *outputParser) replayStepLog(s *stepState) error {
	if internalStep.MatchString(s.name) || op.wasLoggedEarlier(s) {
		return nil
	}
	var log []byte
	same := false
	if op.stepLogs != nil {
		log, same = op.stepLogs.loadLog(s.key, op.sourcesOf(s))
	}
	note := "---> cached"
	switch {
	case len(log) == 0:
	case same:
		note = "---> cached; its log:"
	default:
		note = "---> cached; log of its last run here, with other sources or build arguments:"
	}
	return op.writeUnderHeading(s, append([]byte(note+"\n"), log...))
}

// writeUnderHeading writes to the log, after the step's name if another step wrote last.
func (op *outputParser) writeUnderHeading(s *stepState, text []byte) error {
	if len(text) == 0 {
		return nil
	}
	if s != op.current || (s != nil && !s.nameLogged) {
		if err := op.switchToStep(s); err != nil {
			return err
		}
	}
	op.midLine = text[len(text)-1] != '\n'
	return op.writeLog(text)
}

// switchToStep logs the name of the step whose lines follow. A nil step stands for the program itself.
func (op *outputParser) switchToStep(s *stepState) error {
	op.current = s
	text := ""
	if op.midLine {
		text = "\n"
		op.midLine = false
	}
	if s != nil {
		text += s.name + "\n"
		s.nameLogged = true
	}
	return op.writeLog([]byte(text))
}

func (op *outputParser) writeLog(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	if _, err := op.out.Write(text); err != nil {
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
