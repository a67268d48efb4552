package git

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

// command is one run of git.
type command struct {
	program  string // a program to run instead of git, in the same environment
	dir      string
	args     []string
	user     *supervise.User // nil: the worker
	local    bool            // the command contacts no server, and gets no credentials
	access   *access         // nil: the worker's access, with its credentials
	ssh      bool            // the command starts ssh
	home     string          // "": none
	settings []string        // additions to the settings of every run
	env      []string        // additions to the environment of every run
	stdin    *os.File
	trace    *os.File  // from newTraceFile
	log      io.Writer // gets git's output as it comes; may be nil
	hide     []string  // directories that look empty to the command
	keep     string

	turn *loginTurn // a turn that the caller has already waited for; may be nil

	publicMark string // file that is removed before credentials are sent; "": the clone's publicMark
}

// settings apply to every run. Git starts nothing that a repository contains: no hook, monitor,
// pager or helper. Submodules too may only use the transports that package gitaddress allows.
var settings = []string{
	"core.hooksPath=/dev/null",
	"core.fsmonitor=false",
	"advice.detachedHead=false",
	"fetch.unpackLimit=1", // packs appear complete or not at all, even after a crash
	"fetch.recurseSubmodules=false",
	"core.fsync=-reference", // there may be thousands of tags; one that a crash loses is fetched again
	"gc.auto=0",             // tidyPacks does the garbage collection
	"maintenance.auto=false",
}

// runGit runs git. output is the end of what it has printed, which explains a failure. ok reports whether it
// exited with 0. An error means that this machine failed, ctx ended, or git crashed (a *jobfault.Failure).
func (s *Source) runGit(ctx context.Context, c command) (output string, ok bool, err error) {
	kept := newOutputTail()
	out := io.Writer(kept)
	if c.log != nil {
		out = io.MultiWriter(kept, c.log)
	}
	run := s.runner
	if c.ssh {
		run = run.Unmapped()
	}
	exit, err := run.Run(ctx, supervise.Command{
		Argv:   append([]string{cmp.Or(c.program, "git")}, c.args...),
		Env:    slices.Concat(s.gitEnvironment(c), c.env),
		Dir:    c.dir,
		User:   c.user,
		Stdin:  c.stdin,
		Result: passTraceFile(c.trace),
		Hide:   c.hide,
		Keep:   []string{c.keep},
		Grace:  func(error) time.Duration { return 0 }, // the next run repairs what was interrupted
	}, out)
	switch {
	case ctx.Err() != nil:
		return "", false, fmt.Errorf("git %s: %w", c.args[0], context.Cause(ctx))
	case err != nil:
		return "", false, err
	case exit.Signal == syscall.SIGSEGV || exit.Signal == syscall.SIGABRT: // a crash, not a kill from outside
		return "", false, newFailure("git %s crashed on this repository (%s): "+
			"check the commits with git fsck, or ask for a newer git on the workers", c.args[0], exit)
	case exit.Signal != 0:
		return "", false, fmt.Errorf("git %s: %s", c.args[0], exit)
	case c.program == "" && (exit.Code == 126 || exit.Code == 127): // the codes of a shell or a loader, not of git
		return "", false, fmt.Errorf("this worker's git cannot run: %s", errorLine(kept.String()))
	}
	return kept.String(), exit.Ok(), nil
}

// runGitWithin is like runGit, and returns an *outage.Error for the named program after limit.
func (s *Source) runGitWithin(ctx context.Context, name string, limit time.Duration, c command) (output string, ok bool, err error) {
	err = outage.CallWithin(ctx, name, limit, func(ctx context.Context) (err error) {
		output, ok, err = s.runGit(ctx, c)
		return err
	})
	return output, ok, err
}

func (s *Source) gitEnvironment(c command) []string {
	settings := slices.Concat(settings, s.systemSettings(), c.settings)
	path := s.path
	home := cmp.Or(c.home, s.missingDir())
	allowed := "none"
	servers := []string(nil)
	if !c.local {
		access := cmp.Or(c.access, &s.access)
		allowed = gitaddress.Transports
		settings = append(settings, access.settings...)
		servers = append(slices.Clone(access.env), "GIT_SSH_COMMAND="+access.ssh)
		if s.credentials != "" && !access.lacksCredentialsFile {
			settings = append(settings, credentialHelper(s.credentials))
		}
	}
	if c.ssh {
		path = s.access.path + path
	}
	env := []string{
		"PATH=" + path,
		"HOME=" + home,
		"LC_ALL=C",
		"GIT_CONFIG_NOSYSTEM=1",
		"GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_ATTR_NOSYSTEM=1",
		"GIT_TEMPLATE_DIR=",
		"GIT_TERMINAL_PROMPT=0",
		"GIT_PAGER=cat",
		"GIT_EDITOR=false",
		"GIT_ALLOW_PROTOCOL=" + allowed,
		"GIT_PROTOCOL_FROM_USER=0",
		"GIT_CONFIG_COUNT=" + strconv.Itoa(len(settings)),
	}
	for i, kv := range settings {
		key, value, _ := strings.Cut(kv, "=")
		env = append(env, fmt.Sprintf("GIT_CONFIG_KEY_%d=%s", i, key), fmt.Sprintf("GIT_CONFIG_VALUE_%d=%s", i, value))
	}
	if c.local && !s.version.isAtLeast(33) {
		env = append(env, formatConfigParameters(settings))
	}
	return slices.Concat(supervise.MachineVariables(), env, servers)
}

// formatConfigParameters returns the variable in which git passes on its -c options. Git 2.32 gives
// submodules only this one, and not GIT_CONFIG_COUNT.
func formatConfigParameters(settings []string) string {
	var quoted []string
	for _, setting := range settings {
		quoted = append(quoted, shellquote.Word(setting))
	}
	return "GIT_CONFIG_PARAMETERS=" + strings.Join(quoted, " ")
}

// newOutputTail returns a writer for the end of git's output. It drops whole lines if it can, since
// only the start of a line shows that the server has sent it.
func newOutputTail() *tail.Writer { return &tail.Writer{Limit: 16 << 10, WholeLines: true} }
