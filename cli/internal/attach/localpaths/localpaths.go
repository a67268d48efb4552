// Package localpaths rewrites the path of a job's checkout in the job's output, so that messages
// name the user's own files. It changes no other byte, no matter how the text is split into writes.
package localpaths

import (
	"bytes"
	"io"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Text that may be the beginning of the path is held back. If a person is watching, it is shown
// anyway after holdTime. If the write had at most echoBytes, like the echo of a key press, it is
// shown after echoHoldTime.
const (
	holdTime     = time.Second
	echoHoldTime = 20 * time.Millisecond
	echoBytes    = 2
)

// maxLineBytes is how far past a path the Writer looks for the end of the line.
const maxLineBytes = 16 << 10

// contextBytes is how much text before a path the Writer examines.
const contextBytes = 32

// Options say what a Writer replaces.
type Options struct {
	Remote, Local string
	IsWatched     bool        // a person waits for the output
	IsPaused      func() bool // while it returns true, paths are not rewritten; may be nil
	// SkipsPrompts leaves a path unchanged unless the rest of its line, with the newline, arrives
	// right away. Such a path may be in a shell's prompt, whose width must not change, because the
	// line editor counts its columns.
	SkipsPrompts bool
}

// Writer rewrites paths in the text that it forwards to another writer. It is safe for concurrent
// use.
type Writer struct {
	to      io.Writer
	options Options

	mu     sync.Mutex
	text   []byte // the tail of the text already forwarded, followed by the text held back
	passed int    // how many bytes of text were already forwarded
	timer  *time.Timer
	err    error // the first write error, which may come from the timer's flush
}

// NewWriter returns a Writer that forwards to another writer. The caller must call Flush at the
// end.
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
		mayBePrompt := w.options.SkipsPrompts && len(w.text)-w.passed >= len(w.options.Remote)
		if len(p) <= echoBytes || mayBePrompt {
			hold = echoHoldTime
		}
		w.timer = time.AfterFunc(hold, func() { _ = w.Flush() }) // the next Write or Flush returns any error
	}
	return len(p), nil
}

// Flush forwards the text that is held back.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.passText(true)
}

// passText rewrites and forwards the buffered text. Unless isEnd is set, it holds back an ending
// that further text could complete to the path.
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
	w.text = w.text[:copy(w.text, w.text[forgotten:])]
	w.passed -= forgotten
	return w.err
}

// findPath returns the offset of the next occurrence of the remote path, and true. Otherwise it
// returns false, with the offset at which the path may begin once more text arrives, or with the
// length of the text.
func (w *Writer) findPath(isEnd bool) (at int, isPath bool) {
	remote := []byte(w.options.Remote)
	for at = w.passed; ; at++ {
		next := bytes.IndexByte(w.text[at:], remote[0])
		if next < 0 {
			return len(w.text), false
		}
		at += next
		after, isWhole := bytes.CutPrefix(w.text[at:], remote)
		needsMoreText := (isWhole && !utf8.FullRune(after)) || bytes.HasPrefix(remote, w.text[at:])
		isUndecided := !isEnd && needsMoreText
		if isWhole && w.options.SkipsPrompts && bytes.IndexByte(after, '\n') < 0 {
			if isEnd || len(after) > maxLineBytes {
				continue
			}
			isUndecided = true
		}
		first, _ := utf8.DecodeRune(after)
		endsName := isWhole && !isInName(first)
		if (isUndecided || endsName) && canPrecedePath(w.text[max(at-contextBytes, 0):at]) {
			return at, !isUndecided
		}
	}
}

// pathIntro matches prefixes that may directly precede a path, although they end like part of a
// file name: a colour code, a compiler option or a URL scheme.
var pathIntro = lazyregexp.New(`(\x1b\[[0-9;]*[A-Za-z]|\x1b\(B|(^|\s)-[A-Za-z]|file://)$`)

// canPrecedePath reports whether an absolute path can begin right after text. For example, the /src
// in /usr/src is not an absolute path.
func canPrecedePath(text []byte) bool {
	last, _ := utf8.DecodeLastRune(text)
	return (!isInName(last) && !bytes.ContainsRune([]byte(`/\})*`), last)) || pathIntro.Match(text)
}

func isInName(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || bytes.ContainsRune([]byte("._-+~@%"), r)
}
