//go:build linux

package engine

import (
	"errors"
	"io"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/supervise"
)

// hintLines is how many of a failed command's last lines are searched for a cause.
const hintLines = 200

// What programs print, in lower case, when they fail for one of the causes that weir knows.
var (
	noNetworkSigns = lazyregexp.New(
		`(could not|couldn't|cannot|can't|unable to|failed to) (resolve (host|proxy|address|')|lookup address|download|fetch|reach|retrieve)|` +
			`(failure|error) (in name resolution|resolving)|name or service not known|name does not resolve|no such host|bad address '|unknown ?host|` +
			`getaddrinfo|eai_again|enotfound|enetunreach|network (is )?unreachable|dns (error|lookup)|dial (tcp|udp):? lookup|` +
			`temporary error \(try again|could not (transfer artifact|get resource)|(internet|network) connection|curl failed`)

	highIDSigns = lazyregexp.New(`(chown|chgrp|owner|[ug]id\b|setgroups).*(invalid argument|einval)|(invalid argument|einval).*chown`)
	deviceSigns = lazyregexp.New(`(mknod|device (file|node)).*not permitted|mounted with noexec or nodev`)
	rawSigns    = lazyregexp.New(`ping: (permission denied|socket: operation not permitted)|(raw socket|sock_raw|tcpdump).*(not permitted|permission)`)

	filteredSigns = lazyregexp.New(
		`(io_uring|perf_event|\bbpf|userfaultfd|keyctl|add_key|mempolicy|mbind|personality|address space randomization|setns|sethostname|set hostname)` +
			`.*(not permitted|not implemented|eperm|enosys)`)
	nestingSigns = lazyregexp.New(`(unshare|namespace|\bclone).*not permitted|no permissions to creat\w* (a )?new namespace`)
	gvisorSigns  = lazyregexp.New(`function not implemented|enosys`)
)

// ExplainFailure adds hints to the log of a failed command, if its last output suggests that the
// worker's isolation or a missing network is the cause. getNetwork is the advice on how to give the
// command a network.
func (e *Engine) ExplainFailure(log *Log, c container.Command, exit container.Exit, getNetwork string) (err error) {
	if exit.Code == 0 || exit.HadMemoryKill() || exit.DiskFull != "" {
		return nil
	}
	output := strings.ToLower(log.tail.String())
	for _, hint := range listIsolationHints(e.Isolation(), c, output) {
		err = errors.Join(err, log.writeHint("this worker's isolation may be the cause: "+hint))
	}
	// With missing history, git reports a failed fetch, which would look like a missing network.
	lacksHistory := strings.Contains(output, "weir: git needs older files")
	hasNoNetwork := c.Network == "" && c.Join == nil
	if hasNoNetwork && !lacksHistory && noNetworkSigns.MatchString(output) {
		err = errors.Join(err, log.writeHint("the command ran without a network; if it needs one, "+getNetwork))
	}
	return err
}

// Isolation returns the protections that containers have.
func (e *Engine) Isolation() container.Isolation {
	if s, ok := e.sandbox.(container.Isolating); ok {
		return s.Isolation()
	}
	return container.Isolation{}
}

func (l *Log) writeHint(hint string) error {
	if l.showHint != nil {
		l.showHint(hint)
	}
	return l.WriteNote("[%s]", hint)
}

// watchStreams returns a copy of s that also writes the command's error output to l.tail. That
// output bypasses the log, but should still be searched for the cause of a failure. s may be nil.
func (l *Log) watchStreams(s *supervise.Streams) *supervise.Streams {
	if s == nil {
		return nil
	}
	watched := *s
	if s.Terminal != nil || s.Stderr == nil {
		watched.Stdout = io.MultiWriter(s.Stdout, l.tail)
	} else {
		watched.Stderr = io.MultiWriter(s.Stderr, l.tail)
	}
	return &watched
}

// listIsolationHints returns advice for each part of the worker's isolation that is on, and that the command's
// output shows signs of having run into.
func listIsolationHints(on container.Isolation, c container.Command, output string) (hints []string) {
	const withoutUserns = "a worker with --isolate-except userns"
	isRoot := c.User.UID == 0 // Some hints are only for root: other users lack these rights on any worker.
	if on.UserNamespace && highIDSigns.MatchString(output) {
		hints = append(hints, "its containers have no user or group ids above 65535; use lower ones, tar --no-same-owner, or "+withoutUserns)
	}
	isMappedRoot := on.UserNamespace && isRoot
	if isMappedRoot && deviceSigns.MatchString(output) {
		hints = append(hints, "its containers cannot make device files; leave them out, or use "+withoutUserns)
	}
	if isMappedRoot && c.Join != nil && rawSigns.MatchString(output) {
		hints = append(hints, "its containers cannot open raw sockets on a private network; use ping from iputils, or "+withoutUserns)
	}
	if on.Seccomp && filteredSigns.MatchString(output) {
		hints = append(hints, "it filters system calls as Docker does; use a worker with --isolate-except seccomp")
	}
	if on.ForbidNesting && nestingSigns.MatchString(output) {
		hints = append(hints, "its containers cannot make namespaces; use a worker without --nested-namespaces=false")
	}
	if on.GVisor && gvisorSigns.MatchString(output) {
		hints = append(hints, "its containers run on gVisor, which lacks parts of Linux; use a worker without --runtime runsc")
	}
	return hints
}
