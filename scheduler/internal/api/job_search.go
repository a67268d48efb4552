package api

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// Limits of a search.
const (
	maxSearchBytes  = 4096
	maxSearchWords  = 16
	maxSearchedText = 2048 // bytes of one job's spec
	minCommitPrefix = 4    // as in git
)

// fieldPath holds the numbers of nested fields of a JobSpec. A search reads them from the stored
// bytes, because decoding each spec would take ten times as long.
type fieldPath []protowire.Number

var (
	repositoryPath = fieldPath{specGit, 1}
	commitsPath    = fieldPath{specGit, 2}
	// textPaths are searched as they are: the repository, both kinds of command, a sandbox's
	// image, and the path and pushed name of a Dockerfile.
	textPaths = []fieldPath{repositoryPath, {1, 1}, {3, 1, 1}, {3, 2}, {4, 2}, {4, 8}}
	// filePaths are the fields of which only the first line is searched: an OBuilder spec, and a
	// Dockerfile.
	filePaths = []fieldPath{{2, 1}, {4, 1}}
)

// visitValues calls f with each value of the field in a marshalled message.
func (p fieldPath) visitValues(message []byte, f func([]byte)) {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return
		}
		message = message[n:]
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return
		}
		if number == p[0] && kind == protowire.BytesType {
			if value, _ := protowire.ConsumeBytes(message); len(p) == 1 {
				f(value)
			} else {
				p[1:].visitValues(value, f)
			}
		}
		message = message[n:]
	}
}

// hasValue reports whether one of the field's values in a marshalled message is wanted.
func (p fieldPath) hasValue(message []byte, isWanted func([]byte) bool) (found bool) {
	p.visitValues(message, func(value []byte) { found = found || isWanted(value) })
	return found
}

func hasCommit(j *fsm.Job, prefix []byte) bool {
	hasPrefix := func(c []byte) bool { return len(c) >= len(prefix) && bytes.EqualFold(c[:len(prefix)], prefix) }
	return commitsPath.hasValue(j.Spec, hasPrefix) || hasPrefix([]byte(j.About.GetCheckout().GetCommit()))
}

// jobSearch matches jobs against words, ignoring case. Only one goroutine may use it.
type jobSearch struct {
	words []searchWord
	text  []byte // buffer for the current job's text, reused between jobs
}

type searchWord struct {
	text []byte
	id   fsm.JobID // the word as a job id; 0 if it is not a number
}

func checkSearch(query string) error {
	if len(query) > maxSearchBytes || len(strings.Fields(query)) > maxSearchWords {
		return invalidError("the search is too long: use at most %d words and %d bytes", maxSearchWords, maxSearchBytes)
	}
	return nil
}

func newJobSearch(query string) *jobSearch {
	s := &jobSearch{}
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		id, _ := strconv.ParseUint(strings.TrimPrefix(word, "#"), 10, 63)
		s.words = append(s.words, searchWord{[]byte(word), fsm.JobID(id)})
	}
	return s
}

// matches reports whether each word is the job's id, begins one of its commits, or is part of its text.
func (s *jobSearch) matches(j *fsm.Job) bool {
	if len(s.words) == 0 {
		return true
	}
	text := s.collectText(j)
	return !slices.ContainsFunc(s.words, func(w searchWord) bool {
		if w.id == j.ID || bytes.Contains(text, w.text) {
			return false
		}
		isCommit := len(w.text) >= minCommitPrefix && hasCommit(j, w.text)
		return !isCommit
	})
}

// collectText returns the searched text of a job in lower case. It is valid until the next call.
func (s *jobSearch) collectText(j *fsm.Job) []byte {
	text := s.text[:0]
	add := func(value []byte) {
		if room := maxSearchedText - len(text); room > 0 {
			text = append(append(text, value[:min(len(value), room)]...), ' ')
		}
	}
	for _, path := range textPaths {
		path.visitValues(j.Spec, add)
	}
	for _, path := range filePaths {
		path.visitValues(j.Spec, func(file []byte) {
			line, _, _ := bytes.Cut(file, []byte("\n"))
			add(line)
		})
	}
	for _, part := range []string{j.About.GetName(), j.About.GetRef(), j.About.GetCheckout().GetRepository(), j.Hint} {
		text = append(append(text, part...), ' ')
	}
	if kind := jobkind.OfBytes(j.Spec); kind != "command" && kind != "sandbox" {
		// job lists show the name of these other kinds, so make it searchable
		text = append(text, kind...)
	}
	s.text = text
	for i, c := range text {
		switch {
		case c >= utf8.RuneSelf:
			return bytes.ToLower(text)
		case 'A' <= c && c <= 'Z':
			text[i] += 'a' - 'A'
		}
	}
	return text
}
