package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// fetchCommits fetches commits by hash, and tags. If the server does not allow that, it fetches all
// branches, tags and proposed changes, and looks for the commits there.
func (c *clone) fetchCommits(ctx context.Context, r Request, refs []string) error {
	output, ok, err := c.fetchRefs(ctx, refs)
	hasFailed := err == nil && !ok
	if hasFailed && strings.Contains(output, "does not support shallow") && c.shallow {
		return errNoShallowFetch
	}
	if err == nil && !ok && classifyFault(output) == faultMissing {
		if c.shallow {
			return errNoShallowFetch
		}
		output, ok, err = c.fetchRefs(ctx, allRefs)
	}
	if err != nil {
		return err
	}
	if !ok {
		return c.diagnoseFetch(ctx, output)
	}
	missing, err := c.missingCommits(ctx, r.Commits)
	if err != nil || len(missing) == 0 {
		return err
	}
	return c.notCommitError(ctx, missing[0])
}

// notCommitError explains why a hash is not a commit.
func (c *clone) notCommitError(ctx context.Context, hash string) error {
	kind, there, err := c.runInClone(ctx, "cat-file", "-t", hash)
	kind = strings.TrimSpace(kind)
	switch {
	case err != nil:
		return err
	case there && kind == "tag":
		return newFailure("%s is a tag of something other than a commit in %s: give the hash of a commit", hash, c.url)
	case there:
		return newFailure("%s is a %s in %s, not a commit: "+
			"git rev-parse 'NAME^{commit}' prints the commit of a branch or a tag", hash, kind, c.url)
	}
	return newFailure("commit %s does not exist in %s, or is in none of its branches, tags and proposed changes", hash, c.url)
}

func (c *clone) fetchRefs(ctx context.Context, refs []string) (output string, ok bool, err error) {
	args := []string{"fetch", "--quiet", "--force", "--no-tags", "--prune", "--no-write-fetch-head",
		"--no-recurse-submodules", "--refmap="}
	args = append(append(args, c.depthArgs()...), "--end-of-options", c.url)
	args = append(args, refs...)
	for _, name := range c.omittedRefs {
		args = append(args, "^"+name)
	}
	return c.contactServer(ctx, command{dir: c.dir, args: args, env: []string{"GIT_DIR=" + c.bare}})
}

// listCommand returns the command that lists refs on the server.
func (c *clone) listCommand(list io.Writer, options []string) command {
	return command{dir: c.dir, log: list, ssh: usesSSH(c.url), env: []string{"GIT_CEILING_DIRECTORIES=" + filepath.Dir(c.dir)},
		args: slices.Concat([]string{"ls-remote", "--quiet"}, options, []string{"--end-of-options", c.url})}
}

// usesSSH reports whether git uses ssh for an address.
func usesSSH(url string) bool {
	a, err := gitaddress.Parse(url)
	return err == nil && a.Transport == "ssh"
}

// allRefs are the refs that may contain a commit. Proposed changes are below refs/pull on GitHub
// and Gitea, and below refs/merge-requests on GitLab.
var allRefs = []string{allTags, allBranches, "+refs/pull/*:refs/all/pull/*", "+refs/merge-requests/*:refs/all/merge-requests/*"}

// diagnoseFetch returns the error for a failed fetch. If the server offers the repository, the clone
// may be damaged, for example after a crash, and is checked.
func (c *clone) diagnoseFetch(ctx context.Context, output string) error {
	if err := c.diagnoseServer(ctx, output); err != nil {
		return err
	}
	checked, healthy, err := c.runInClone(ctx, "fsck", "--connectivity-only", "--no-dangling", "--no-progress")
	switch {
	case err != nil:
		return err
	case !healthy:
		return fmt.Errorf("%w: %s", errDamaged, errorLine(checked))
	}
	return c.recordBrokenFetch(output)
}

// diagnoseServer returns the error for a failed request. Unless the server has answered clearly, it
// probes the server. It returns nil if the server answers and offers the repository.
func (c *clone) diagnoseServer(ctx context.Context, output string) error {
	if _, err := io.WriteString(c.out, output); err != nil {
		return err
	}
	cause := classifyFault(output)
	if cause == faultMachine || cause == faultOverloaded || cause.isAnswer() {
		return c.requestError(output)
	}
	if err := c.probeServer(ctx); err != nil {
		return err
	}
	if cause == faultDropped && usesSSH(c.url) { // The server is probably busy with other logins.
		return c.requestError(output)
	}
	given, ok, err := c.listRefs(ctx, nil, "--heads")
	if err != nil || ok {
		return err
	}
	return c.requestError(given)
}

// requestError returns the error for a request that has failed with these messages.
func (c *clone) requestError(output string) error {
	cause := classifyFault(output)
	switch {
	case cause == faultMachine:
		return fmt.Errorf("fetch %s: %s", c.url, errorLine(output))
	case c.isRefusal(cause):
		return c.refusedError(output)
	}
	away := &outage.Error{Service: c.serverName(), Err: errors.New(explainWait(output)), Trouble: troubleOf(cause)}
	if !cause.isOutage() {
		away.Final = c.refusedError(output)
	}
	return away
}

// These hints follow a 404 and a 401 in the log of a job that waits.
const (
	notFoundHint   = " (the server may be restarting, but the repository may also be deleted, or closed to this login)"
	needsLoginHint = " (the repository has worked without a login: the server may be throttling such downloads, " +
		"which --git-credentials avoids, or the repository is now private or deleted)"
)

// explainWait tells the user of a job why it waits after a failed request.
func explainWait(output string) string {
	switch classifyFault(output) {
	case faultNotFound:
		return explainFault(output) + notFoundHint
	case faultNeedsLogin:
		return explainFault(output) + needsLoginHint
	}
	return explainFault(output)
}

// isRefusal reports whether a fault is the job's own. A refused login is not if the key is the worker's.
func (c *clone) isRefusal(cause fault) bool {
	isOwnLoginRefused := cause == faultNoLogin && c.rights != workerRights
	return cause == faultRefused || cause == faultMissing || isOwnLoginRefused
}

// troubleOf returns the trouble for a fault that is no refusal.
func troubleOf(cause fault) outage.Trouble {
	switch cause {
	case faultUntrusted, faultNoLogin:
		return outage.NoAccess
	case faultNotFound:
		return outage.NotFound
	case faultNeedsLogin:
		return outage.NeedsLogin
	case faultNoAddress:
		return outage.NoAddress
	case faultUnavailable, faultServerError, faultDropped:
		return outage.Unavailable
	case faultOverloaded:
		return outage.Busy
	}
	return outage.Unclear
}

const authorityHint = " (if the server has a private certificate authority, name it in the worker's SSL_CERT_FILE)"

const certificateHint = " (the worker sends its client certificate only for the clients in --git-credentials-for, " +
	"and not with a job's own credentials)"

// refusedError returns the failure for a repository that the server does not offer.
func (c *clone) refusedError(output string) error {
	why := explainFault(output)
	if strings.Contains(output, "could not read Username") {
		why = "the server requires a login, and " + c.explainLogin()
	} else if c.rights == jobRights {
		why += " (with the job's git credentials)"
	}
	if strings.Contains(why, "certificate") {
		why += authorityHint
	}
	if c.withholdsCertificate() && classifyFault(output) != faultUntrusted {
		why += certificateHint
	}
	return newFailure("this worker cannot read %s: %s", c.url, why)
}
