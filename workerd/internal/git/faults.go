package git

import (
	"errors"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

func newFailure(format string, args ...any) error { return jobfault.Failed(format, args...) }

// errDamaged means that a cached clone is damaged.
var errDamaged = errors.New("the clone cache is damaged")

// fault is the cause of a failed git command, as far as its messages tell.
type fault int

const (
	faultUnknown     fault = iota
	faultMissing           // the server does not have the commit, or does not allow fetching it
	faultUntrusted         // this worker rejects the server's host key or certificate
	faultNoLogin           // ssh's login is refused
	faultNotFound          // an HTTP server answers 404
	faultNeedsLogin        // the server asks for a login, and gets none that it accepts
	faultRefused           // the server denies access to the repository, or does not have it
	faultMachine           // this machine lacks something, such as disk space
	faultOverloaded        // the server lacks memory or disk space, or limits requests
	faultServerError       // an HTTP server answers 408 or 5xx
	faultNoAddress         // the name of the server, a proxy or a jump host is not found
	faultUnavailable       // the server is unavailable, perhaps behind a proxy or a jump host that answers
	faultDropped           // the connection is dropped before the login
)

// isAnswer reports whether the fault shows that the server is running.
func (f fault) isAnswer() bool {
	return f == faultUntrusted || f == faultNoLogin || f == faultNotFound || f == faultNeedsLogin || f == faultRefused
}

// isOutage reports whether the fault is never the job's, however long it lasts.
func (f fault) isOutage() bool {
	return f == faultOverloaded || f == faultServerError || f == faultUnavailable
}

// shortageWords are git's words for a machine that lacks something. They describe the server in its
// own lines, and this machine in all others.
var shortageWords = []string{
	"no space left on device", "disk quota exceeded", "cannot allocate memory", "out of memory", "read-only file system",
	"unable to write file", // git checkout's message for a full disk, which gives no reason
	"error while loading shared libraries",
}

var overloadWords = append([]string{"returned error: 429"}, shortageWords...)

// Git has no exit codes for these causes. Its messages are in English because of LC_ALL=C, and are
// matched in this order. The list need not be complete: a refusal in other words is retried for a
// while, and then fails the job all the same.
var faultPatterns = []struct {
	fault fault
	words []string
}{
	{
		faultMissing,
		[]string{"not our ref", "unadvertised object", "couldn't find remote ref", "no such remote ref", "cannot obtain needed object"},
	},
	{faultUntrusted, []string{
		"host key verification failed", "ssl certificate problem", "certificate verification failed", "server verification failed",
		"certificate subject name", "does not match pinned public key", "sec_e_untrusted_root", "x509: ",
		"ssl certificate openssl verify result", // from curl 8.17 on
	}},
	{faultNoLogin, []string{"permission denied ("}},
	{faultNotFound, []string{"fatal: repository url not found", "returned error: 404"}},
	{faultNeedsLogin, []string{"authentication failed", "could not read username", "could not read password", "returned error: 401"}},
	{faultRefused, []string{
		"' not found", "repository not found", "does not appear to be a git repository", "repository not exported",
		"too many authentication failures", "returned error: 403", "returned error: 410", "access denied",
		// the words of forges over ssh
		"cannot find repository", "is not authorized to", "user permission denied", "could not be found or you don't have permission",
		"repository does not exist", "denied by fallthru", "tf401019",
	}},
	{faultMachine, shortageWords},
	{faultOverloaded, overloadWords},
	{faultServerError, []string{"returned error: 5", "returned error: 408"}},
	{faultNoAddress, []string{"could not resolve host", "could not resolve proxy", "unable to look up"}},
	{faultUnavailable, []string{
		"failed to connect to", "empty reply from server", "connection reset by peer", "ssh: connect to host", "open failed: connect failed",
	}},
	{faultDropped, []string{
		"_exchange_identification", "banner exchange", "connection closed by", "connection reset by",
		"handshake() failed: the tls connection was non-properly terminated", "handshake() failed: error in the pu", "ssl_connect: ssl_error_syscall",
	}},
}

// quotedWebAddress matches an address in git's messages. Its words say nothing about a failure.
var quotedWebAddress = lazyregexp.New(`'https?://[^\s']*'`)

func classifyFault(output string) fault {
	cause, _ := findFault(output)
	return cause
}

// findFault returns the cause of a failure, and the first line that shows it.
func findFault(output string) (cause fault, line string) {
	lines := splitLines(output)
	texts := make([]string, len(lines))
	for i, line := range lines {
		texts[i] = strings.ToLower(quotedWebAddress.ReplaceAllString(line, "URL"))
	}
	for _, f := range faultPatterns {
		for i, text := range texts {
			if f.fault == faultMachine && isServersLine(text) {
				continue
			}
			if slices.ContainsFunc(f.words, func(w string) bool { return strings.Contains(text, w) }) {
				return f.fault, lines[i]
			}
		}
	}
	return faultUnknown, ""
}

// isServersLine reports whether git has only passed on a line for the server.
func isServersLine(line string) bool {
	return strings.HasPrefix(line, "remote: ") || strings.HasPrefix(line, "fatal: remote error: ")
}

func splitLines(output string) []string {
	return strings.FieldsFunc(output, func(r rune) bool { return r == '\n' || r == '\r' })
}

// explainFault is errorLine for a failed request. It prefers the line with the cause wherever the last
// lines only give the consequence, such as a missing pack.
func explainFault(output string) string {
	cause, line := findFault(output)
	isFollowedByConsequence := cause == faultOverloaded || cause == faultNeedsLogin || cause == faultDropped
	if isFollowedByConsequence || strings.HasPrefix(line, "error: RPC failed") {
		return errorLine(strings.TrimSpace(line))
	}
	return errorLine(output)
}

// errorLine returns the line of git's output that best explains a failure. It skips lines that
// only report the consequence.
func errorLine(output string) string {
	if before, _, ssh := strings.Cut(output, "fatal: Could not read from remote repository"); ssh && strings.TrimSpace(before) != "" {
		output = before
	}
	lines := splitLines(output)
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
