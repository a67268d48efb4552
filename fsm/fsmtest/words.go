package fsmtest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// words holds the parts of a script line. Reading a word removes it, so any words left at the end
// were not understood.
type words struct {
	verb  string
	args  []string
	named map[string][]string
	err   error
}

func splitLine(line string) (*words, error) {
	w := &words{named: map[string][]string{}}
	for rest := strings.TrimSpace(line); rest != ""; rest = strings.TrimLeft(rest, " ") {
		word, err := nextWord(&rest)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", line, err)
		}
		name, value, isNamed := strings.Cut(word, "=")
		switch {
		case w.verb == "":
			w.verb = word
		case isNamed:
			w.named[name] = append(w.named[name], value)
		case slices.Contains(flagWords, word):
			w.named[word] = []string{""}
		default:
			w.args = append(w.args, word)
		}
	}
	return w, nil
}

// nextWord removes the first word from a line, and unquotes its quoted part.
func nextWord(rest *string) (string, error) {
	space := strings.IndexByte(*rest, ' ')
	quote := strings.IndexByte(*rest, '"')
	if quote >= 0 && (space < 0 || quote < space) {
		quoted, err := strconv.QuotedPrefix((*rest)[quote:])
		if err != nil {
			return "", err
		}
		text, err := strconv.Unquote(quoted)
		word := (*rest)[:quote] + text
		*rest = (*rest)[quote+len(quoted):]
		return word, err
	}
	word, tail, _ := strings.Cut(*rest, " ")
	*rest = tail
	return word, nil
}

func (w *words) recordError(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

func (w *words) nextArg() string {
	if len(w.args) == 0 {
		w.recordError("%s: too few words", w.verb)
		return ""
	}
	word := w.args[0]
	w.args = w.args[1:]
	return word
}

func (w *words) nextID() uint64 {
	n, err := strconv.ParseUint(w.nextArg(), 10, 64)
	if err != nil {
		w.recordError("%s: %w", w.verb, err)
	}
	return n
}

func (w *words) nextOutcome() pb.OutcomeKind {
	name := "OUTCOME_" + strings.ToUpper(strings.ReplaceAll(w.nextArg(), "-", "_"))
	kind, ok := pb.OutcomeKind_value[name]
	if !ok {
		w.recordError("%s: no outcome %s", w.verb, name)
	}
	return pb.OutcomeKind(kind)
}

func (w *words) takeText(name string) string {
	values := w.named[name]
	delete(w.named, name)
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

func (w *words) has(name string) bool { return len(w.named[name]) > 0 }

func (w *words) takeFlag(name string) bool {
	_, ok := w.named[name]
	delete(w.named, name)
	return ok
}

func (w *words) takeNumber(name string) int64 {
	text := w.takeText(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		w.recordError("%s: %w", w.verb, err)
	}
	return n
}

func (w *words) takeFloat(name string) float64 {
	text := w.takeText(name)
	if text == "" {
		return 0
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		w.recordError("%s: %w", w.verb, err)
	}
	return f
}

func (w *words) takeList(name string) []string {
	text := w.takeText(name)
	if text == "" {
		return nil
	}
	return strings.Split(text, ",")
}

func (w *words) takeLabels() []*pb.Label {
	var labels []*pb.Label
	for _, word := range w.named["label"] {
		name, value, _ := strings.Cut(word, "=")
		labels = append(labels, &pb.Label{Name: name, Value: value})
	}
	delete(w.named, "label")
	return labels
}

// flagWords are the words that stand for themselves, without a value.
var flagWords = []string{"urgent", "replace", "first", "resume", "create", "sliding", "once", "repeatable", "stores-files", "lacks-files"}
