package git

import (
	"errors"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

func newFailure(format string, args ...any) error { return jobfault.Failed(format, args...) }

// errDamaged means that a cached clone is damaged.
var errDamaged = errors.New("the clone cache is damaged")

// fault is the cause of a failed git command, as far as its messages tell.
type fault int

const (
	faultUnknown     fault = iota
	faultMissing           // the server does not have the commit, or does not allow fetching it
	faultRefused           // the server denies access to the repository
	faultMachine           // this machine lacks something, such as disk space
	faultUnavailable       // the server is unavailable, perhaps behind a proxy or a jump host that answers
)

// Git has no exit codes for these causes. Its messages are in English because of LC_ALL=C, and are
// matched in this order. The list need not be complete: for other messages, the worker probes the
// server.
var faultPatterns = []struct {
	fault fault
	words []string
}{
	{faultMissing, []string{"not our ref", "unadvertised object", "couldn't find remote ref", "no such remote ref", "cannot obtain needed object"}},
	{faultRefused, []string{
		"' not found", "repository not found", "does not appear to be a git repository", "repository not exported",
		"authentication failed", "could not read username", "could not read password", "permission denied (",
		"returned error: 401", "returned error: 403", "returned error: 404", "returned error: 410", "access denied",
	}},
	{faultMachine, []string{
		"no space left on device", "disk quota exceeded", "cannot allocate memory", "out of memory", "read-only file system",
		"unable to write file", // git checkout's message for a full disk, which gives no reason
		"error while loading shared libraries",
	}},
	{faultUnavailable, []string{
		"returned error: 5", "returned error: 408", "returned error: 429", "failed to connect to", "empty reply from server",
		"connection reset by peer", "ssh: connect to host", "open failed: connect failed",
	}},
}

func classifyFault(said string) fault {
	said = strings.ToLower(said)
	for _, f := range faultPatterns {
		if slices.ContainsFunc(f.words, func(w string) bool { return strings.Contains(said, w) }) {
			return f.fault
		}
	}
	return faultUnknown
}

// errorLine returns the line of git's output that best explains a failure. It skips lines that
// only report the consequence.
func errorLine(said string) string {
	if before, _, ssh := strings.Cut(said, "fatal: Could not read from remote repository"); ssh && strings.TrimSpace(before) != "" {
		said = before
	}
	lines := strings.FieldsFunc(said, func(r rune) bool { return r == '\n' || r == '\r' })
	for i, line := range slices.Backward(lines) {
		for _, prefix := range []string{"fatal: ", "error: ", "remote: "} {
			if rest, ok := strings.CutPrefix(line, prefix); ok && rest != "" && !strings.HasPrefix(rest, "clone of '") {
				if strings.HasSuffix(rest, ":") && i+1 < len(lines) {
					rest += " " + lines[i+1] // the cause is on the next line
				}
				return rest
			}
		}
	}
	if len(lines) == 0 {
		return "git printed no error"
	}
	return lines[len(lines)-1]
}
