package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// repeatFilter suppresses log messages that were logged a short time ago, so that a node that tries
// something several times a second does not log each failure.
type repeatFilter struct {
	after time.Duration // how long until the same message may be logged again

	mu     sync.Mutex
	logged map[string]time.Time
}

// maxRepeats is how many messages are remembered.
const maxRepeats = 256

// shouldLog reports whether to log a message.
func (r *repeatFilter) shouldLog(message string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if at, known := r.logged[message]; known && now.Sub(at) < r.after {
		return false
	}
	if r.logged == nil || len(r.logged) >= maxRepeats {
		r.logged = map[string]time.Time{}
	}
	r.logged[message] = now
	return true
}

// withoutNumbers strips numbers, so that reports that differ only in a port or a duration compare equal.
func withoutNumbers(report string) string {
	return strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, report)
}

// raftLogger drops repeated errors and warnings: Raft logs every attempt to reach a
// member that is down.
type raftLogger struct {
	hclog.Logger
	repeats repeatFilter
}

func newRaftLogger(l hclog.Logger) hclog.Logger {
	return &raftLogger{Logger: l, repeats: repeatFilter{after: 10 * time.Second}}
}

// Error implements hclog.Logger.
func (l *raftLogger) Error(msg string, args ...any) {
	if slices.ContainsFunc(args, isEndOfTerm) {
		return
	}
	if l.repeats.shouldLog(messageKey(msg, args)) {
		l.Logger.Error(msg, args...)
	}
}

// isEndOfTerm reports whether a logged value is the error that every leadership transfer may cause.
func isEndOfTerm(value any) bool {
	err, ok := value.(error)
	return ok && errors.Is(err, transport.ErrNotLeading)
}

// Warn implements hclog.Logger.
func (l *raftLogger) Warn(msg string, args ...any) {
	if l.repeats.shouldLog(messageKey(msg, args)) {
		l.Logger.Warn(msg, args...)
	}
}

// messageKey identifies a log message by its text and its first value, which names the member that
// the message is about.
func messageKey(msg string, args []any) string {
	if len(args) < 2 {
		return msg
	}
	return fmt.Sprint(msg, " ", args[1])
}
