package git

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

var (
	// lfsUnavailableMessage matches the messages of git-lfs for a server that does not answer, or that
	// has a transient problem with a file.
	lfsUnavailableMessage = lazyregexp.New(
		`(Get|Post) "|dial tcp|proxyconnect|connection re(set|fused)|broken pipe|[Tt]imeout|timed out|\bEOF\b|stream error|ssh: connect to host|` +
			`Could not resolve hostname|Connection (closed|reset)|\[` + transientStatus + `\]`)
	// lfsRefusalMessage matches the messages for a refused file, a missing login, and an ssh server without Git LFS.
	lfsRefusalMessage = lazyregexp.New(
		`\[4\d\d\]|credentials|git-lfs-authenticate: (command )?not found|unrecognized command 'git-lfs-|Unknown git command|LFS Server is not enabled`)
	// tracedStatus matches a response in git-lfs's trace. Its messages omit the status if the server sends a text.
	tracedStatus      = lazyregexp.New(`trace git-lfs: HTTP: (\d\d\d)\n`)
	isTransientStatus = lazyregexp.New(transientStatus).MatchString
	// signedQuery matches the query of a download address, which may contain a token.
	signedQuery = lazyregexp.New(`(https?://[^\s?"]*)\?[^\s"]*`)
)

const transientStatus = `(408|429|50[0234]|52\d)`

// errLFSWaitOver ends a wait for an LFS server that has not clearly refused its files. One more try
// follows, in which such a failure counts as a refusal.
var errLFSWaitOver = errors.New("the wait for the Git LFS server is over")

// diagnoseLFS returns the error for a failed git lfs fetch. Its files may come from any number of
// servers that only git-lfs knows, so the worker cannot probe them.
func (c *clone) diagnoseLFS(output string, trace *os.File) error {
	why := summarizeLFSErrors(output)
	cause := classifyFault(output)
	status, wasBusy := readLFSStatuses(trace)
	away := &outage.Error{Service: c.lfsServerName(), Err: errors.New(why), Trouble: outage.Unclear, Final: errLFSWaitOver}
	isRefusal := false
	switch {
	case cause == faultMachine:
		return fmt.Errorf("fetch Git LFS files of %s: %s", c.url, why)
	case strings.Contains(output, "x509: "):
		away.Trouble = outage.NoAccess
		why += authorityHint
	case cause == faultUntrusted, cause == faultNoLogin && !c.isRefusal(cause):
		away.Trouble = outage.NoAccess
	case wasBusy, cause == faultOverloaded, lfsUnavailableMessage.MatchString(output):
		return &outage.Error{Service: away.Service, Err: away.Err}
	case status == "404" && strings.Contains(output, "batch response: "):
		// A git server without LFS answers so too, so only earlier fetches of LFS files count.
		away.Trouble = outage.NotFound
		away.Subject = c.lfsServerName()
		away.Err = errors.New(why + notFoundHint)
	default:
		hasRefusingStatus := strings.HasPrefix(status, "4") || status == "501"
		hasRefusingCause := c.isRefusal(cause) || cause == faultNeedsLogin
		isRefusal = hasRefusingCause || lfsRefusalMessage.MatchString(output) || hasRefusingStatus
	}
	if !isRefusal && !c.hasWaitedForLFS {
		return away
	}
	if strings.Contains(output, "credentials") {
		why += ": " + c.explainLogin()
	}
	return newFailure("%s", why)
}

// summarizeLFSErrors returns the first few messages of git-lfs on one line, without tokens.
func summarizeLFSErrors(output string) string {
	var reasons []string
	for line := range strings.Lines(signedQuery.ReplaceAllString(output, "$1")) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "fetch: ") && !slices.Contains(reasons, line) {
			reasons = append(reasons, line)
		}
	}
	return strings.Join(reasons[:min(len(reasons), 5)], "; ")
}

// readLFSStatuses returns the last HTTP status of an error in git-lfs's trace, or "", and whether any
// status was transient. A 401 that a success follows has only asked for the login.
func readLFSStatuses(trace *os.File) (last string, wasBusy bool) {
	lines := bufio.NewReader(io.NewSectionReader(trace, 0, math.MaxInt64))
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return last, wasBusy
		}
		match := tracedStatus.FindStringSubmatch(line)
		switch {
		case match == nil:
		case match[1] >= "400":
			last = match[1]
			wasBusy = wasBusy || isTransientStatus(match[1])
		case last == "401":
			last = ""
		}
	}
}
