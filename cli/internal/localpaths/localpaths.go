// Package localpaths rewrites the path of a job's checkout in its output, so that messages name the
// user's own files. It changes no other byte, however writes split the text.
package localpaths

import (
	"bytes"
	"io"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/lazyregexp"
)

// A person sees what may be the beginning of the path after holdTime, or after echoHoldTime if it is
// as short as the echo of a key.
const (
	holdTime     = time.Second
	echoHoldTime = 20 * time.Millisecond
	echoBytes    = 2
)

// maxLineBytes is how far after a path the end of its line is looked for.
const maxLineBytes = 16 << 10

// contextBytes is how much text before a path is looked at.
const contextBytes = 32

// Options say what a Writer replaces.
type Options struct {
	Remote, Local string
	IsWatched     bool        // a person waits for the output
	IsPaused      func() bool // reports whether text must keep its width now; may be nil
	// SparesPrompts leaves a path alone unless the end of its line follows at once. A line editor counts
	// the columns of its prompt, and of what is typed after it.
	SparesPrompts bool
}

// Writer rewrites paths in what it passes on. It is safe for concurrent use.
type Writer struct {
	to      io.Writer
	options Options

	mu     sync.Mutex
	text   []byte // the end of what was passed on, and then what is held back
	passed int    // the length of the first part
	timer  *time.Timer
	err    error // of a write by the timer
}

// NewWriter returns a writer on which the caller must call Flush at the end.
func NewWriter(to io.Writer, o Options) *Writer { return &Writer{to: to, options: o} }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text = append(w.text, p...)
	if err := w.passText(false); err != nil {
		return 0, err
	}
	if w.options.IsWatched && w.passed < len(w.text) {
		hold := holdTime
		mayBePrompt := w.options.SparesPrompts && len(w.text)-w.passed >= len(w.options.Remote)
		if len(p) <= echoBytes || mayBePrompt {
			hold = echoHoldTime
		}
		w.timer = time.AfterFunc(hold, func() { _ = w.Flush() }) // the next call returns its error
	}
	return len(p), nil
}

// Flush passes on what is held back.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.passText(true)
}

// passText passes on all text that more of it cannot turn into the path.
func (w *Writer) passText(isEnd bool) error {
	if w.timer != nil {
		w.timer.Stop()
	}
	for w.err == nil && w.passed < len(w.text) {
		at, isPath := w.findPath(isEnd)
		if at > w.passed {
			_, w.err = w.to.Write(w.text[w.passed:at])
		}
		w.passed = at
		if !isPath || w.err != nil {
			break
		}
		path := w.options.Local
		if w.options.IsPaused != nil && w.options.IsPaused() {
			path = w.options.Remote
		}
		_, w.err = io.WriteString(w.to, path)
		w.passed += len(w.options.Remote)
	}
	forgotten := max(w.passed-contextBytes, 0)
	w.text, w.passed = w.text[:copy(w.text, w.text[forgotten:])], w.passed-forgotten
	return w.err
}

// findPath returns where the next path begins, or else where one may begin, or else the end of the text.
func (w *Writer) findPath(isEnd bool) (at int, isPath bool) {
	remote := []byte(w.options.Remote)
	for at = w.passed; ; at++ {
		next := bytes.IndexByte(w.text[at:], remote[0])
		if next < 0 {
			return len(w.text), false
		}
		at += next
		after, isWhole := bytes.CutPrefix(w.text[at:], remote)
		isUndecided := !isEnd && ((isWhole && !utf8.FullRune(after)) || bytes.HasPrefix(remote, w.text[at:]))
		if isWhole && w.options.SparesPrompts && bytes.IndexByte(after, '\n') < 0 {
			if isEnd || len(after) > maxLineBytes {
				continue
			}
			isUndecided = true
		}
		first, _ := utf8.DecodeRune(after)
		if (isUndecided || (isWhole && !isInName(first))) && canPrecedePath(w.text[max(at-contextBytes, 0):at]) {
			return at, !isUndecided
		}
	}
}

// pathIntro matches text before a path that ends as a name does: a colour, a compiler's option, or a URL's scheme.
var pathIntro = lazyregexp.New(`(\x1b\[[0-9;]*[A-Za-z]|\x1b\(B|(^|\s)-[A-Za-z]|file://)$`)

// canPrecedePath reports whether an absolute path can begin after the text. In /usr/src, /src does not.
func canPrecedePath(text []byte) bool {
	last, _ := utf8.DecodeLastRune(text)
	return (!isInName(last) && !bytes.ContainsRune([]byte(`/\})*`), last)) || pathIntro.Match(text)
}

func isInName(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || bytes.ContainsRune([]byte("._-+~@%"), r)
}
