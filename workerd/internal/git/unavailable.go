package git

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
)

// A job waits for a git server that is unavailable, instead of failing. lockWithRetry holds the clone's lock
// only during a try. Once the server has failed, the job probes it without the lock before the next fetch, so
// that a silent server does not block the jobs whose commits are already here. The history records which
// repositories have worked, because jobs give up sooner on the others.

// lockWithRetry calls lockUpToDate, retrying unless the servers clearly refuse. Each try takes the first of the
// clones that works. The clones are unlocked between tries, so other jobs can use what they have.
func lockWithRetry(ctx context.Context, clones []*clone, r Request, rebuild bool) (_ *clone, unlock func(), err error) {
	defer phase.Begin(ctx, phase.Fetching)()
	var routes routeList
	first := clones[0]
	waiter := first.outageWaiter()
	for _, c := range clones {
		if err := c.prepareAccess(ctx, r); err != nil {
			return nil, nil, err
		}
		routes = append(routes, &route{clone: c, request: r, rebuild: rebuild})
		waiter.Known = waiter.Known || c.outageWaiter().Known
	}
	err = waiter.Do(ctx, first.out, routes.tryEach)
	if errors.Is(err, errLFSWaitOver) { // The checkout may not need the missing files.
		for _, c := range clones {
			c.hasWaitedForLFS = true
		}
		err = waiter.Do(ctx, first.out, routes.tryEach)
	}
	if none, ok := errors.AsType[*outage.NoHostError](err); ok {
		err = newFailure("%s cannot be read: %s", r.URL, none)
	}
	if err != nil {
		return nil, nil, routes.explainFailure(ctx, err)
	}
	worked := routes.findLocked()
	worked.knownServers.Store(worked.serverName(), true)
	return worked.clone, worked.unlock, nil
}

func isUnavailable(err error) bool {
	away, ok := errors.AsType[*outage.Error](err)
	return ok && away.Trouble == outage.Unavailable
}

// errOtherFetchFailed means that another job has found the server unavailable while this one queued.
var errOtherFetchFailed = errors.New("another job's fetch has failed")

// lockUnlessDown calls lockUpToDate. If the server fails a job ahead in the queue, this job probes it
// without the lock. Otherwise the jobs would run into a silent server's timeout one after another.
func (c *clone) lockUnlessDown(ctx context.Context, r Request, rebuild bool) (unlock func(), err error) {
	c.queuedAt = time.Now()
	unlock, err = c.lockUpToDate(ctx, r, rebuild)
	c.queuedAt = time.Time{}
	if !errors.Is(err, errOtherFetchFailed) {
		return unlock, err
	}
	if err := c.probeBeforeFetch(ctx, r); err != nil {
		return nil, err
	}
	return c.lockUpToDate(ctx, r, rebuild)
}

// probeBeforeFetch checks without the clone's lock that the server answers. Only git can do that
// behind a jump host, or if the server accepts connections and then hangs.
func (c *clone) probeBeforeFetch(ctx context.Context, r Request) error {
	if err := c.probeServer(ctx); err != nil || r.Tags { // with Tags, listServerRefs asks next
		return err
	}
	output, ok, err := c.listRefs(ctx, nil, "--heads")
	if err != nil || ok || troubleOf(classifyFault(output)) != outage.Unavailable {
		return err
	}
	return c.requestError(output)
}

// historyDir is the directory of the outage.History, beside the clones.
const historyDir = "worked"

// outageWaiter returns the waiter for the clone's repository.
func (c *clone) outageWaiter() outage.Waiter {
	w := c.outage
	w.Subject = c.url
	w.History = c.history
	w.WaitsOnce = true // a fingerprint, a checkout and each commit of a merge may all ask for one submodule
	_, w.Known = c.knownServers.Load(c.serverName())
	return w
}

// recordRepository records that the clone's repository has worked, and whether it has without a login.
func (c *clone) recordRepository() {
	c.recordSuccess(c.url)
	if c.isPublic() {
		c.recordSuccess(outage.PublicSubject(c.url))
	}
}

// recordSuccess records that a subject has worked.
func (c *clone) recordSuccess(subject string) {
	if err := c.history.RecordSuccess(subject); err != nil {
		c.log.Warn("could not record a successful fetch: jobs may give up sooner if the git server restarts", "error", err)
	}
}

// probeTimeout is how long git may take to find out whether a server answers.
const probeTimeout = 20 * time.Second

// probeServer checks that the server answers, even if it refuses the repository.
func (c *clone) probeServer(ctx context.Context) error {
	err := c.probeDirectly(ctx)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return nil // git has its own trust store, and will report it if that fails too
	}
	if err == nil || !c.access.indirect || usesSSH(c.url) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	output, ok, _ := c.runGit(ctx, c.listCommand(io.Discard, []string{"--heads"}))
	if ok || classifyFault(output).isAnswer() {
		return nil
	}
	// The direct probe has not used git's proxy, so it cannot know of a refusal.
	if output = c.explainProxy(ctx, output); proxyRefusal.MatchString(output) {
		return &outage.Error{Service: c.serverName(), Err: errors.New(errorLine(output))}
	}
	return err
}

// probeDirectly probes the server without git.
func (c *clone) probeDirectly(ctx context.Context) error {
	switch a := c.parsedAddress(); a.Transport {
	case "ssh":
		return c.probeSSH(ctx)
	case "git":
		return outage.ProbeTCP(ctx, c.serverName(), net.JoinHostPort(a.Host, cmp.Or(a.Port, "9418")), "")
	}
	return outage.ProbeHTTP(ctx, c.serverName(), c.probedPage())
}

// refuseWithoutCertificate makes a try's error final if the server requires a client certificate that the job may not
// use. git's messages do not tell that from a broken connection.
func (c *clone) refuseWithoutCertificate(ctx context.Context, err error) error {
	_, wouldWait := errors.AsType[*outage.Error](err)
	mayLackCertificate := c.withholdsCertificate() && c.parsedAddress().Transport == "https"
	if wouldWait && mayLackCertificate && outage.NeedsCertificate(ctx, c.probedPage()) {
		return newFailure("this worker cannot read %s: the server requires a client certificate%s", c.url, certificateHint)
	}
	return err
}

func (c *clone) probedPage() string {
	return strings.TrimSuffix(c.url, "/") + "/info/refs?service=git-upload-pack"
}

// probeSSH connects to the address that the ssh program would use, unless it uses a jump host or
// is an unknown program.
func (c *clone) probeSSH(ctx context.Context) error {
	if !c.access.openSSH {
		return nil
	}
	settings, err := c.readSSHSettings(ctx, c.access.ssh)
	if err != nil || len(settings) == 0 {
		return err
	}
	for _, way := range []string{"proxyjump", "proxycommand"} {
		if value := settings[way]; value != "" && value != "none" {
			return nil
		}
	}
	return c.awaitGreeting(ctx, net.JoinHostPort(settings["hostname"], settings["port"]))
}

// readSSHSettings returns the settings that an ssh command has for the clone's server; none if it refuses.
func (c *clone) readSSHSettings(ctx context.Context, ssh string) (map[string]string, error) {
	a := c.parsedAddress()
	args := []string{"-G", "--", strings.TrimPrefix(a.User+"@"+a.Host, "@")}
	if a.Port != "" {
		args = append([]string{"-p", a.Port}, args...)
	}
	args = append([]string{"-c", ssh + ` "$@"`, "ssh"}, args...)
	output, ok, err := c.runGitWithin(ctx, "ssh -G", outage.AnswerTimeout, command{program: "sh", dir: c.dir, args: args, ssh: true})
	settings := map[string]string{}
	if err != nil || !ok {
		return settings, err
	}
	for line := range strings.Lines(output) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[key] = value
	}
	return settings, nil
}

// parsedAddress returns the parts of the clone's address.
func (c *clone) parsedAddress() gitaddress.Address {
	a, _ := gitaddress.Parse(c.url) // Prepare has checked it
	return a
}

// serverName returns the server's name for messages.
func (c *clone) serverName() string {
	a := c.parsedAddress()
	return "git server " + strings.TrimSuffix(net.JoinHostPort(a.Host, a.Port), ":")
}

// minBrokenFetches is how often a fetch is tried, at least, if a reachable server interrupts it.
const minBrokenFetches = 6

// recordBrokenFetch counts a failed fetch of a repository that the server offers, and returns its
// error.
func (c *clone) recordBrokenFetch(output string) error {
	c.brokenFetches++
	if c.shallow && c.brokenFetches > 1 {
		return errNoShallowFetch
	}
	why := explainFault(output)
	trouble := outage.Unclear
	if classifyFault(output) == faultServerError {
		trouble = outage.Busy
	}
	return &outage.Error{Service: c.serverName(), Err: errors.New(why), Trouble: trouble,
		Final: fmt.Errorf("fetch %s: %s", c.url, why), MinTries: minBrokenFetches}
}
