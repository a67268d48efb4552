package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/text/duration"
	"github.com/weirbuild/weir/proto/pb"
)

// arguments are the words of a line after its verb. Each take method consumes its word. checkConsumed
// returns the first error, or an error for a word that was not consumed.
type arguments struct {
	words []string
	err   error
}

func (a *arguments) setError(format string, args ...any) {
	if a.err == nil {
		a.err = fmt.Errorf(format, args...)
	}
}

func (a *arguments) checkConsumed() error {
	if a.err == nil && len(a.words) > 0 {
		a.setError("unknown word %q", a.words[0])
	}
	return a.err
}

// takeSubject removes and returns the first word. what describes that word in the error if it is
// missing.
func (a *arguments) takeSubject(what string) string {
	if len(a.words) == 0 {
		a.setError("expected %s", what)
		return ""
	}
	word := a.words[0]
	a.words = a.words[1:]
	return word
}

func (a *arguments) takeFlag(word string) bool {
	for i, w := range a.words {
		if w == word {
			a.words = append(a.words[:i:i], a.words[i+1:]...)
			return true
		}
	}
	return false
}

// takeText returns the value of name=value, or "".
func (a *arguments) takeText(name string) string {
	for i, w := range a.words {
		if value, ok := strings.CutPrefix(w, name+"="); ok {
			a.words = append(a.words[:i:i], a.words[i+1:]...)
			if value == "" {
				a.setError("%s= has no value", name)
			}
			return value
		}
	}
	return ""
}

// takePositive returns a positive number, or 1 if it is not given.
func (a *arguments) takePositive(name string) uint32 {
	text := a.takeText(name)
	if text == "" {
		return 1
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n == 0 {
		a.setError("%s=%s is not a positive number", name, text)
	}
	return uint32(n)
}

// takeCount returns a number, or 0 if it is not given.
func (a *arguments) takeCount(name string) uint32 {
	text := a.takeText(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		a.setError("%s=%s is not a number", name, text)
	}
	return uint32(n)
}

// takeSize returns a number of bytes, such as 6GiB, or 0 if it is not given.
func (a *arguments) takeSize(name string) int64 {
	var size Size
	if text := a.takeText(name); text != "" {
		if err := size.UnmarshalText([]byte(text)); err != nil {
			a.setError("%s=%s: %v", name, text, err)
		}
	}
	return int64(size)
}

// takeConcurrency reads KEY=N. It returns nil if that is not given.
func (a *arguments) takeConcurrency(name string) *pb.Concurrency {
	text := a.takeText(name)
	if text == "" {
		return nil
	}
	key, number, _ := strings.CutLast(text, "=")
	n, err := strconv.ParseUint(number, 10, 31)
	if key == "" || err != nil || n == 0 {
		a.setError("%s=%s: want %s=KEY=N", name, text, name)
		return nil
	}
	return &pb.Concurrency{Key: key, Most: uint32(n)}
}

// takeOnOff reads name=on or name=off, and returns otherwise if neither is given.
func (a *arguments) takeOnOff(name string, otherwise bool) bool {
	switch text := a.takeText(name); text {
	case "on":
		return true
	case "off":
		return false
	case "":
		return otherwise
	default:
		a.setError("%s=%s is neither on nor off", name, text)
		return otherwise
	}
}

func (a *arguments) takeRate() float64 {
	text := a.takeSubject("a rate, such as 2.5")
	rate, err := strconv.ParseFloat(text, 64)
	if err != nil {
		a.setError("%q is not a rate", text)
	}
	return rate
}

func (a *arguments) takeDuration(name string) time.Duration {
	text := a.takeText(name)
	if text == "" {
		return 0
	}
	d, err := parseDuration(text)
	if err != nil {
		a.setError("%s: %w", name, err)
	}
	return d
}

// takeBuildTime reads how long a build takes with its cache, and without.
func (a *arguments) takeBuildTime(name string) (t Takes) {
	text := a.takeText(name)
	if text == "" {
		return t
	}
	cached, uncached, ok := strings.Cut(text, "/")
	if !ok {
		a.setError("%s=%s: give both times, e.g. %s=15s/15m", name, text, name)
		return t
	}
	var err error
	if t.Cached, err = parseDuration(cached); err != nil {
		a.setError("%s: %w", name, err)
	}
	if t.Uncached, err = parseDuration(uncached); err != nil {
		a.setError("%s: %w", name, err)
	}
	return t
}

// takeLabels reads pairs k=v, separated by commas.
func (a *arguments) takeLabels(name string) (labels []*pb.Label) {
	text := a.takeText(name)
	if text == "" {
		return nil
	}
	for pair := range strings.SplitSeq(text, ",") {
		k, v, ok := strings.Cut(pair, "=")
		if !ok {
			a.setError("%s: %q is not a label such as os=linux", name, pair)
		}
		labels = append(labels, &pb.Label{Name: k, Value: v})
	}
	sortLabels(labels)
	return labels
}

func parseDuration(text string) (time.Duration, error) {
	d, err := duration.Parse(text)
	if err != nil || d < 0 || d != d.Truncate(time.Millisecond) {
		return 0, fmt.Errorf("%q is not a time such as 2s, 1h30m or 250ms", text)
	}
	return d, nil
}
