//go:build linux

package docker

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// plainParser parses the human-readable progress of docker 19 and 20, and passes it to an outputParser step
// by step. A secret is then masked even if output of other steps splits it. These versions cut a step's
// line short when they switch to another step, and later print the whole line again. plainParser is an
// io.Writer for the program's whole output.
type plainParser struct {
	to    *outputParser
	steps map[string]*plainStep // by number

	line     []byte     // the part of a line that is not printed yet
	lineStep *plainStep // the step of that line; nil: docker's own line, or not known yet
	begun    bool       // startLine has decided whether the current line repeats an earlier one
	skip     int        // bytes of the current line that were already printed
	ended    bool       // the current line's newline was already printed too, and nothing after it
}

// plainStep is a step and the last line that it has printed.
type plainStep struct {
	id   string // #NUMBER
	name string

	linePrefix     []byte // the start of the line, including docker's timestamp
	size           int    // bytes of the line that docker has printed so far
	newlinePending bool   // the line's newline is held back, because docker may only have cut the line short
	interrupted    bool   // docker has switched to another step since, and may print the line again
}

var (
	plainOutput  = lazyregexp.New(`^(#[0-9]+) -?[0-9]+\.[0-9]* `)
	plainHeading = lazyregexp.New(`^(#[0-9]+) (.+)$`)
	// plainJoined matches the status that docker appends to a step's last line if that has no newline.
	plainJoined = lazyregexp.New(`(#[0-9]+) (DONE( [0-9.]+s)?|CACHED|\.\.\.)$`)
)

const (
	maxStatusSuffix = 40       // longer than any match of plainJoined
	maxLinePrefix   = 64 << 10 // bytes compared to decide whether a line is a repetition
)

// Write implements io.Writer.
func (p *plainParser) Write(b []byte) (int, error) {
	written := len(b)
	for {
		piece, rest, ended := bytes.Cut(b, []byte("\n"))
		if len(p.line)+len(piece) > maxLine {
			return 0, fmt.Errorf("read docker's progress: a line is over %d bytes", maxLine)
		}
		p.line = append(p.line, piece...)
		if err := p.parseLine(ended); err != nil {
			return 0, err
		}
		if !ended {
			return written, nil
		}
		p.line = p.line[:0]
		p.lineStep = nil
		p.begun = false
		b = rest
	}
}

// parseLine parses the current part of a line.
func (p *plainParser) parseLine(ended bool) error {
	if p.lineStep == nil {
		m := plainOutput.FindSubmatch(p.line)
		if m == nil && ended {
			return p.parseHeading(p.line)
		} else if m == nil {
			return nil
		}
		p.lineStep = p.getOrAddStep(string(m[1]))
		p.line = p.line[len(m[1])+1:]
	}
	if !p.begun {
		if err := p.startLine(p.lineStep, ended); err != nil || !p.begun {
			return err
		}
	}
	return p.forwardOutput(p.lineStep, ended)
}

func (p *plainParser) getOrAddStep(id string) *plainStep {
	if p.steps == nil {
		p.steps = map[string]*plainStep{}
	}
	if p.steps[id] == nil {
		p.steps[id] = &plainStep{id: id}
	}
	return p.steps[id]
}

// parseHeading parses a line that is not a step's output: the name or state of a step, or a message of
// docker.
func (p *plainParser) parseHeading(line []byte) error {
	m := plainHeading.FindSubmatch(line)
	switch {
	case len(line) == 0:
		return nil
	case m == nil:
		return p.to.logMessage(line)
	}
	s := p.getOrAddStep(string(m[1]))
	if s.name == "" {
		s.name = string(m[2])
		return p.reportProgress(s, stepProgress{})
	}
	return p.parseStepStatus(s, string(m[2]))
}

// parseStepStatus parses the status with which docker leaves a step, completed or not.
func (p *plainParser) parseStepStatus(s *plainStep, text string) error {
	now := stepProgress{Completed: &time.Time{}}
	switch {
	case text == "...":
		s.interrupted = true
		return nil
	case strings.HasPrefix(text, "DONE"):
	case text == "CACHED":
		now.Cached = true
	case text == "CANCELED":
		now.Error = cancelled
	case strings.HasPrefix(text, "ERROR: "):
		now.Error = strings.TrimPrefix(text, "ERROR: ")
	default:
		return nil // other details about the step
	}
	s.newlinePending = false
	s.interrupted = true // docker may print the last line of a failed step again
	return p.reportProgress(s, now)
}

// startLine decides whether a step's line repeats its previous line.
func (p *plainParser) startLine(s *plainStep, ended bool) error {
	mayContinue := s.interrupted && !ended
	if mayContinue && len(p.line) < len(s.linePrefix) && bytes.HasPrefix(s.linePrefix, p.line) {
		return nil // not known yet
	}
	same := s.interrupted && s.size > 0 && bytes.HasPrefix(p.line, s.linePrefix)
	if !same {
		if s.newlinePending {
			if err := p.writeStepOutput(s, []byte("\n")); err != nil {
				return err
			}
		}
		s.linePrefix = s.linePrefix[:0]
		s.size = 0
		s.recordLinePart(p.line[:bytes.IndexByte(p.line, ' ')+1]) // the timestamp
	}
	p.begun = true
	p.skip = s.size
	p.ended = same && !s.newlinePending
	s.newlinePending = false
	s.interrupted = false
	return nil
}

// recordLinePart records the current part of a line.
func (s *plainStep) recordLinePart(text []byte) {
	s.size += len(text)
	s.linePrefix = append(s.linePrefix, text[:min(len(text), maxLinePrefix-len(s.linePrefix))]...)
}

// forwardOutput passes on the part of a step's line that was not printed before. ended says that the line's
// newline has arrived. It holds back an end that may be docker's status of the step. It also holds back the
// newline while the masker holds what may be the start of a secret, since docker may have cut the line there.
func (p *plainParser) forwardOutput(s *plainStep, ended bool) error {
	known := min(p.skip, len(p.line))
	p.skip -= known
	text := p.line[known:]
	joined := ""
	if !ended {
		if at := bytes.LastIndexByte(text, '#'); at >= 0 && len(text)-at < maxStatusSuffix {
			text = text[:at] // the rest may report the end of the step
		}
	} else if m := plainJoined.FindSubmatch(text); m != nil && string(m[1]) == s.id {
		text = text[:len(text)-len(m[0])]
		joined = string(m[2])
	}
	p.ended = p.ended && len(text) == 0
	s.recordLinePart(text)
	if err := p.writeStepOutput(s, text); err != nil {
		return err
	}
	p.line = append(p.line[:0], p.line[known+len(text):]...)
	switch {
	case !ended:
		return nil
	case joined != "":
		s.newlinePending = true
		return p.parseStepStatus(s, joined)
	case p.ended:
		return nil
	case p.to.steps[s.id].masker.Holds():
		s.newlinePending = true
		return nil
	}
	return p.writeStepOutput(s, []byte("\n"))
}

func (p *plainParser) writeStepOutput(s *plainStep, text []byte) error {
	return p.to.writeStepOutput(stepOutput{Vertex: s.id, Data: text})
}

func (p *plainParser) reportProgress(s *plainStep, now stepProgress) error {
	now.Digest = s.id
	now.Name = s.name
	now.Started = &time.Time{}
	return p.to.handleProgress(progress{Vertexes: []stepProgress{now}})
}
