package docker

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/mask"
)

// progress has the fields that are used here of BuildKit's progress records.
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

// outputParser makes the build log from BuildKit's progress records: each step's name when it
// starts, then its output. When parallel steps take turns, the name is repeated above the
// lines that follow. outputParser is an io.Writer for the program's whole output.
type outputParser struct {
	out    io.Writer
	of     Request
	kept   *stepLogs         // logs of earlier builds; nil: none are kept or replayed
	named  func(step string) // called once for each step; may be nil
	pushes bool              // this build also pushes the image

	line    []byte // the beginning of an unfinished line
	steps   map[string]*stepState
	current *stepState
	midLine bool
	failed  []*stepState // in the order of their failures
	quoted  []string     // lines of the program that are not records
	said    string       // the program's own error, or its last line that is no record
}

// stepState is a step of the build.
type stepState struct {
	digest   string
	inputs   []string
	name     string
	key      string // the name under which its log is kept; "": not known yet
	fromHere bool   // it depends on files of the context
	told     bool   // the log has its name
	push     bool

	over     bool
	cached   bool
	fault    string
	replayed bool

	voice *mask.Writer // masks its output before that meets the output of other steps
	log   bytes.Buffer // the beginning of its masked output
	saved int          // how many bytes of log are kept for later builds
}

// BuildKit's names for the transfer of the context, and for the push.
const (
	contextStep = "[internal] load build context"
	exporting   = "exporting to image"
)

// cancelled ends the errors of steps that were stopped because another step had failed.
const cancelled = "context canceled"

// internalStep matches the names of steps that are not in the Dockerfile. In a build for several
// platforms, they may begin with the platform.
var internalStep = regexp.MustCompile(`^\[(?:\S+ )?internal\] `)

// maxLine is far longer than any record.
const maxLine = 64 << 20

// Write implements io.Writer.
func (n *outputParser) Write(p []byte) (int, error) {
	written := len(p)
	for {
		line, rest, ended := bytes.Cut(p, []byte("\n"))
		if len(n.line)+len(line) > maxLine {
			return 0, fmt.Errorf("read progress records: one is over %d bytes", maxLine)
		}
		n.line = append(n.line, line...)
		if !ended {
			return written, nil
		}
		err := n.handle(n.line)
		n.line, p = n.line[:0], rest
		if err != nil {
			return 0, err
		}
	}
}

// handle reads one line: a record, or a message of the program.
func (n *outputParser) handle(line []byte) error {
	var r progress
	if !bytes.HasPrefix(line, []byte("{")) || json.Unmarshal(line, &r) != nil {
		return n.quote(line)
	}
	return n.follow(r)
}

// quote logs a message of the program, unless an earlier try has logged the same.
func (n *outputParser) quote(line []byte) error {
	text := strings.TrimSpace(string(line))
	n.hear(text)
	n.quoted = append(n.quoted, text)
	if n.of.Told[text] {
		return nil
	}
	return n.say(nil, append(slices.Clone(line), '\n'))
}

// follow takes a record.
func (n *outputParser) follow(r progress) error {
	n.learn(r)
	for _, v := range r.Vertexes {
		s := n.steps[v.Digest]
		if v.Started != nil {
			if err := n.begin(s); err != nil {
				return err
			}
		}
		if s.over {
			if err := errors.Join(n.hearLast(&r, v.Digest), n.end(s)); err != nil {
				return err
			}
		}
	}
	for _, l := range r.Logs {
		if err := n.print(l); err != nil {
			return err
		}
	}
	for _, w := range r.Warnings { // such as that a base image is for another platform
		if err := n.say(nil, []byte("WARN: "+oneLine(string(w.Short))+"\n")); err != nil {
			return err
		}
	}
	return nil
}

// learn notes new steps and the current state of all steps.
func (n *outputParser) learn(r progress) {
	for _, v := range r.Vertexes {
		if n.steps[v.Digest] == nil {
			s := n.newStep(v.Digest, v.Inputs, oneLine(v.Name))
			if n.named != nil {
				n.named(s.name)
			}
		}
		s := n.steps[v.Digest] // its last entry says how it is now
		s.over, s.cached, s.fault = v.Completed != nil, v.Cached, v.Error
	}
}

// hearLast prints the last output of a finished step, and removes it from the record.
func (n *outputParser) hearLast(r *progress, digest string) (err error) {
	r.Logs = slices.DeleteFunc(r.Logs, func(l stepOutput) bool {
		if l.Vertex != digest {
			return false
		}
		err = errors.Join(err, n.print(l))
		return true
	})
	return err
}

// print prints the output of a step.
func (n *outputParser) print(l stepOutput) error {
	s := n.steps[l.Vertex]
	if s == nil {
		s = n.newStep(l.Vertex, nil, "[unknown step]")
	}
	_, err := s.voice.Write(l.Data)
	return err
}

func (n *outputParser) newStep(digest string, inputs []string, name string) *stepState {
	s := &stepState{digest: digest, inputs: inputs, name: name}
	if s.push = name == exporting && n.pushes; s.push {
		s.name = "Pushing " + strings.Join(jobkind.Pushes(n.of.Job), ", ")
	}
	if s.push || isImport(name) {
		s.key = s.name // the digest is another one each time
	}
	s.voice = mask.New(printed{n, s}, n.of.Hide...)
	if n.steps == nil {
		n.steps = map[string]*stepState{}
	}
	n.steps[digest] = s
	return s
}

// printed is the writer for a step's output.
type printed struct {
	n *outputParser
	s *stepState
}

func (p printed) Write(text []byte) (int, error) {
	p.s.keep(text)
	return len(text), p.n.say(p.s, text)
}

// hear keeps the message that explains a failure best: the program's error, even if other lines
// follow, such as a registry's answer.
func (n *outputParser) hear(line string) {
	if line != "" && !strings.HasPrefix(strings.ToLower(n.said), programError) { // buildx writes ERROR in capitals
		n.said = line
	}
}

// identify chooses the key of a step's log: BuildKit's digest, or a hash of step names if the
// step depends on the context, because its digest is then new in each build.
func (n *outputParser) identify(s *stepState) {
	if s.key != "" {
		return
	}
	s.key = s.digest
	s.fromHere = s.name == contextStep
	parts := []string{position.ReplaceAllString(s.name, "")}
	for _, digest := range s.inputs {
		if in := n.steps[digest]; in != nil {
			n.identify(in)
			s.fromHere = s.fromHere || in.fromHere
			parts = append(parts, in.key)
		}
	}
	if s.fromHere {
		s.key = digestOf(n.of.CacheScope + "\n" + strings.Join(parts, "\n"))
	}
}

// position matches the number of a step in its stage.
var position = regexp.MustCompile(`^\[([^\]]* )?[0-9]+/[0-9]+\] `)

// begin logs the name of a step that runs.
func (n *outputParser) begin(s *stepState) error {
	if s.push && n.of.Pushing != nil {
		n.of.Pushing()
	}
	if s.told || internalStep.MatchString(s.name) || n.toldBefore(s) {
		return nil
	}
	return n.turnTo(s)
}

// toldBefore reports whether an earlier try of this build has logged a step.
func (n *outputParser) toldBefore(s *stepState) bool {
	n.identify(s)
	return n.of.Told[s.key]
}

// remember notes what the next try need not log again.
func (n *outputParser) remember() {
	if n.of.Told == nil {
		return
	}
	for _, text := range n.quoted {
		n.of.Told[text] = true
	}
	for _, s := range n.steps {
		if s.told && (s.fault == "" || s.key == s.name) {
			n.identify(s)
			n.of.Told[s.key] = true
		}
	}
}

// end finishes a step that is over. BuildKit often ends a step twice: first after it has
// looked for the result in its cache.
func (n *outputParser) end(s *stepState) error {
	if !s.over {
		return nil
	}
	if err := s.voice.Flush(); err != nil {
		return err
	}
	switch {
	case s.fault != "" && isImport(s.name):
		if s.replayed || n.toldBefore(s) {
			return nil
		}
		s.replayed = true
		return n.say(s, []byte("---> continuing without this cache: "+oneLine(s.fault)+"\n"))
	case s.fault != "":
		if !strings.HasSuffix(s.fault, cancelled) {
			n.failed = append(n.failed, s)
		}
	case s.log.Len() > 0:
		return n.save(s)
	case s.cached && !s.replayed:
		s.replayed = true
		n.identify(s)
		return n.replay(s)
	}
	return nil
}

// save keeps a step's log for later builds, if it has grown.
func (n *outputParser) save(s *stepState) error {
	if n.kept == nil || s.saved == s.log.Len() {
		return nil
	}
	n.identify(s)
	s.saved = s.log.Len()
	return n.kept.save(s.key, n.sourcesOf(s), s.log.Bytes())
}

// sourcesOf returns what a step's log depends on beside its key.
func (n *outputParser) sourcesOf(s *stepState) string {
	if s.fromHere {
		return n.of.Sources
	}
	return ""
}

// replay logs that a step was cached, with its last log if that was kept.
func (n *outputParser) replay(s *stepState) error {
	if internalStep.MatchString(s.name) || n.toldBefore(s) {
		return nil
	}
	var log []byte
	same := false
	if n.kept != nil {
		log, same = n.kept.load(s.key, n.sourcesOf(s))
	}
	note := "---> cached"
	switch {
	case len(log) == 0:
	case same:
		note = "---> cached; its log:"
	default:
		note = "---> cached; log of its last run here, with other sources or build arguments:"
	}
	return n.say(s, append([]byte(note+"\n"), log...))
}

// say writes to the log, after the step's name if another step wrote last.
func (n *outputParser) say(s *stepState, text []byte) error {
	if len(text) == 0 {
		return nil
	}
	if s != n.current || s != nil && !s.told {
		if err := n.turnTo(s); err != nil {
			return err
		}
	}
	n.midLine = text[len(text)-1] != '\n'
	return n.write(text)
}

// turnTo logs the name of the step whose lines follow. Nil is the program itself.
func (n *outputParser) turnTo(s *stepState) error {
	n.current = s
	text := ""
	if n.midLine {
		text, n.midLine = "\n", false
	}
	if s != nil {
		text += s.name + "\n"
		s.told = true
	}
	return n.write([]byte(text))
}

func (n *outputParser) write(text []byte) error {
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

func (s *stepState) keep(data []byte) {
	s.log.Write(data[:min(len(data), maxStepLog-s.log.Len())])
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
