package mask

import (
	"slices"
	"sort"
	"strconv"

	"github.com/weirbuild/weir/internal/text/term"
)

// maxHidden is how many bytes of escape sequences a match may have. It bounds the text that is held back.
const maxHidden = 64 << 10

// jsonControl is how go test -json begins a control character. Two hexadecimal digits follow.
const jsonControl = `\u00`

// matcher finds secret values in a stream. It reads the stream twice at once: raw, as it is, and shown, without the
// terminal's escape sequences, as the summary of a failure shows it. So it also finds a value that has a colour
// code in its middle.
//
// Each reading has its own state in one automaton of the values. A match in the shown text must be masked in the
// raw stream. To translate its offsets, the matcher remembers the gaps: the runs of bytes that are not shown.
type matcher struct {
	root    *prefix   // the automaton's state in which no value has begun
	mayHide [256]bool // bytes that may begin a gap
	offset  int64     // of the next byte
	raw     *prefix   // the state of the raw reading
	shown   shownText
	gaps    []gap // those within the unfinished match of shown

	// The last bytes may turn out to be JSON's escape of a control character. They are then read again, as one.
	escape       []byte
	beforeEscape shownText
}

// shownText is the state of the text without its escape sequences.
type shownText struct {
	state  *prefix
	filter term.Filter
	length int64 // bytes that are shown
	hidden int64 // bytes that are not
	inJSON bool  // the last escape character was encoded as JSON
}

// gap is a run of hidden bytes. It has the counts of shownText from before that run.
type gap struct{ length, hidden int64 }

// newMatcher returns a matcher for a stream that begins at an offset, or nil if there is nothing to find.
func newMatcher(values [][]byte, offset int64) *matcher {
	forms := listForms(values)
	if len(forms) == 0 {
		return nil
	}
	m := &matcher{root: &prefix{longer: forms}, offset: offset}
	m.root.makeChildren()
	for b := range m.mayHide {
		m.mayHide[b] = b == '\\' || new(term.Filter).Removes(byte(b))
	}
	m.forgetText()
	return m
}

// clone returns a matcher that goes on from the same state.
func (m *matcher) clone() *matcher {
	other := *m
	other.gaps = slices.Clone(m.gaps)
	other.escape = slices.Clone(m.escape)
	return &other
}

// forgetText makes the next byte the beginning of a text.
func (m *matcher) forgetText() {
	m.raw = m.root
	m.shown = shownText{state: m.root, length: m.offset}
	m.gaps = nil
	m.escape = nil
}

// appendMatches reads the next part of the stream, and appends the matches that end in it.
func (m *matcher) appendMatches(found []span, text []byte) []span {
	for len(text) > 0 {
		if m.raw == m.shown.state && len(m.escape) == 0 && !m.shown.filter.IsInSequence() {
			text = text[m.readOrdinaryText(text):]
		}
		if len(text) > 0 {
			found = m.readByte(found, text[0])
			text = text[1:]
		}
	}
	m.dropOldGaps()
	return found
}

// readOrdinaryText is a faster readByte for as long as both readings agree and nothing matches. It returns
// how many bytes it has read.
func (m *matcher) readOrdinaryText(text []byte) (count int) {
	state := m.raw
	root := m.root
	for ; count < len(text); count++ {
		b := text[count]
		if m.mayHide[b] {
			break
		}
		if state == root && !root.hasChild(b) {
			continue
		}
		next := state.advance(b)
		if next.match > 0 {
			break
		}
		state = next
	}
	m.raw = state
	m.shown.state = state
	m.offset += int64(count)
	m.shown.length += int64(count)
	return count
}

func (m *matcher) readByte(found []span, b byte) []span {
	m.offset++
	m.raw = m.raw.advance(b)
	if m.raw.match > 0 {
		found = appendSpan(found, span{m.offset - int64(m.raw.match), m.offset})
	}
	if (b == '\\' || len(m.escape) > 0) && m.hideJSONEscape(b) {
		return found
	}
	if m.shown.filter.Removes(b) {
		m.hideBytes(1)
		m.shown.inJSON = m.shown.inJSON && b != 0x1b
		return found
	}
	m.shown.length++
	m.shown.state = m.shown.state.advance(b)
	if length := m.shown.state.match; length > 0 {
		found = appendSpan(found, span{m.findOffset(m.shown.length - int64(length)), m.offset})
	}
	return found
}

// appendSpan appends a match, and joins it with the last one if they overlap.
func appendSpan(found []span, s span) []span {
	if n := len(found); n > 0 && s.start < found[n-1].end && found[n-1].start < s.end {
		found[n-1] = span{min(s.start, found[n-1].start), max(s.end, found[n-1].end)}
		return found
	}
	return append(found, s)
}

// hideJSONEscape reports whether b completes JSON's escape of a byte that the summary removes, such as
// \u001b. If so, it hides all of that escape.
func (m *matcher) hideJSONEscape(b byte) bool {
	m.escape = append(m.escape, b)
	size := len(m.escape)
	decoded := b
	// Collect the bytes of \u00XX, and return early until they are complete or turn out to be something else.
	switch {
	case string(m.escape) == `\\` && m.beforeEscape.inJSON: // a link ends with ESC \
	case b == '\\':
		m.escape = append(m.escape[:0], b)
		m.beforeEscape = m.shown
		return false
	case size <= len(jsonControl) && b != jsonControl[size-1]:
		m.escape = m.escape[:0]
		return false
	case size < len(jsonControl)+2:
		return false
	default:
		code, err := strconv.ParseUint(string(m.escape[len(jsonControl):]), 16, 7)
		if err != nil {
			m.escape = m.escape[:0]
			return false
		}
		decoded = byte(code)
	}
	m.escape = m.escape[:0]

	// The shown reading has taken the escape's bytes for text. Go back to its state before them, and give it the
	// decoded byte instead.
	again := m.beforeEscape
	if !again.filter.Removes(decoded) {
		return false
	}
	again.inJSON = again.inJSON || decoded == 0x1b
	m.shown = again
	for len(m.gaps) > 0 && m.gaps[len(m.gaps)-1].length > again.length {
		m.gaps = m.gaps[:len(m.gaps)-1]
	}
	m.hideBytes(size)
	return true
}

func (m *matcher) hideBytes(count int) {
	if n := len(m.gaps); m.shown.state != m.root && (n == 0 || m.gaps[n-1].length < m.shown.length) {
		m.gaps = append(m.gaps, gap{m.shown.length, m.shown.hidden})
	}
	m.shown.hidden += int64(count)
}

// findOffset returns the offset in the stream of a shown byte of the unfinished match.
func (m *matcher) findOffset(shown int64) int64 {
	if i := sort.Search(len(m.gaps), func(i int) bool { return m.gaps[i].length > shown }); i < len(m.gaps) {
		return shown + m.gaps[i].hidden
	}
	return shown + m.shown.hidden
}

// dropOldGaps forgets the gaps that no match can contain any more, and gives up matches with too many
// hidden bytes.
func (m *matcher) dropOldGaps() {
	for ; len(m.gaps) > 0; m.gaps = m.gaps[1:] {
		first := m.gaps[0]
		if m.shown.hidden-first.hidden > maxHidden {
			m.shown.keepOnlyAfter(first)
			if len(m.escape) > 0 {
				m.beforeEscape.keepOnlyAfter(first)
			}
		} else if m.findFirstShown() < first.length {
			return
		}
	}
}

// keepOnlyAfter gives up the unfinished matches that begin before a gap.
func (s *shownText) keepOnlyAfter(g gap) {
	for s.state.shorter != nil && int64(s.state.length) > s.length-g.length {
		s.state = s.state.shorter
	}
}

// findFirstShown returns the number of the first shown byte that may begin an unfinished value.
func (m *matcher) findFirstShown() int64 {
	first := m.shown.length - int64(m.shown.state.open)
	if before := &m.beforeEscape; len(m.escape) > 0 && before.state.open > 0 {
		first = min(first, before.length-int64(before.state.open))
	}
	return first
}

// findFirstOpen returns the first offset at which an unfinished value may begin, or else the end.
func (m *matcher) findFirstOpen() int64 {
	return min(m.offset-int64(m.raw.open), m.findOffset(m.findFirstShown()))
}

// appendCutOff appends the unfinished values at the end of the text that are long enough to mask.
func (m *matcher) appendCutOff(found []span) []span {
	if length := int64(m.raw.open); length >= MinLine {
		found = append(found, span{m.offset - length, m.offset})
	}
	if length := int64(m.shown.state.open); length >= MinLine {
		found = append(found, span{m.findOffset(m.shown.length - length), m.findOffset(m.shown.length-1) + 1})
	}
	return found
}
