package git

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Client identifies the client whose job needs a checkout.
type Client struct {
	Name        string // empty: unknown
	Scope       string // clients of one scope trust each other; see executor.Task.CacheScope
	Credentials []byte // the job's own credentials, in package gitlogin's format; nil: none

	ProvenClones []string // from the Fingerprints of the same attempt; the server is not asked about them again
}

// rights says whose credentials a clone is fetched with. Each kind of rights has separate clones,
// so data fetched with some credentials never reaches a job that lacks them. Only workerRights and fileRights
// share theirs, since a worker never has both, and confirmAccess asks the server about what the other has fetched.
type rights int

const (
	workerRights rights = iota // the worker's credentials, if it has any
	fileRights                 // only the file of Config.Credentials, if there is one; no login of the worker's user
	noRights                   // no credentials, for clients that may not use the worker's
	jobRights                  // the job's own credentials
)

// chooseRights returns the rights for a request, and a string that goes into the clone's name to
// keep different owners' clones apart.
func (s *Source) chooseRights(r Request) (_ rights, owner string) {
	switch {
	case r.Client.Credentials != nil && (r.login == nil || isSameServer(r.login.url, r.URL)):
		return jobRights, stablefmt.Sprintf("\njob %q", r.Client.Scope)
	case s.clients.Includes(r.Client.Name):
		return workerRights, ""
	case s.clients == nil:
		return fileRights, ""
	}
	return noRights, "\nanonymous"
}

// isWorkers reports whether the rights are the worker's, or a part of them.
func (r rights) isWorkers() bool { return r == workerRights || r == fileRights }

var defaultPorts = map[string]string{"https": "443", "http": "80", "ssh": "22"}

// isSameServer reports whether two addresses have the same transport, host and port.
func isSameServer(first, second string) bool {
	a, errA := gitaddress.Parse(first)
	b, errB := gitaddress.Parse(second)
	if errA != nil || errB != nil {
		return false
	}
	hasSamePort := cmp.Or(a.Port, defaultPorts[a.Transport]) == cmp.Or(b.Port, defaultPorts[b.Transport])
	return a.Transport == b.Transport && strings.EqualFold(a.Host, b.Host) && hasSamePort
}

// prepareAccess decides how the clone's git commands reach servers.
func (c *clone) prepareAccess(ctx context.Context, r Request) (err error) {
	switch {
	case c.rights == jobRights:
		c.ownAccess, err = c.makeJobAccess(ctx, r.login)
		c.loginHash = sha256.Sum256(r.Client.Credentials)
	case c.rights != workerRights && usesSSH(c.url):
		err = newFailure("this worker cannot read %s: %s", c.url, c.refuseSSH(ctx))
	case c.rights == fileRights:
		c.ownAccess = c.access.withoutUserLogins()
	case c.rights == noRights:
		c.ownAccess = c.access.withoutCredentials()
	}
	return err
}

// refuseSSH says why a job has no key for an ssh server. If this worker has no list of clients, the job moves
// as after a refused key, since another worker may lend its own.
func (c *clone) refuseSSH(ctx context.Context) string {
	if c.rights == jobRights {
		return "ssh needs a key, and this job has none for that server"
	}
	if c.rights == fileRights {
		outage.NoteLackOfAccess(ctx)
	}
	return "ssh needs a key, and " + notLentAdvice
}

const notLentAdvice = "this client may not use the worker's credentials (weir worker --git-credentials-for): " +
	"give the job its own (weir submit --git-credentials)"

// sendsCertificate reports whether the clone's git commands have a client certificate.
func (c *clone) sendsCertificate() bool { return c.access.certificate && c.rights == workerRights }

// withholdsCertificate reports whether the worker has a client certificate that the clone's git commands lack.
func (c *clone) withholdsCertificate() bool { return c.access.certificate && c.rights != workerRights }

// runGit runs git with the clone's rights.
func (c *clone) runGit(ctx context.Context, cmd command) (output string, ok bool, err error) {
	cmd.access = c.ownAccess
	return c.Source.runGit(ctx, cmd)
}

// explainLogin says why the server got no credentials that it accepts.
func (c *clone) explainLogin() string {
	switch c.rights {
	case jobRights:
		return "the job's git credentials do not open it"
	case noRights:
		return notLentAdvice
	case fileRights:
		return "the worker has no credentials for it (weir worker --git-credentials), and lends its user's logins only to " +
			"the clients in --git-credentials-for: give the job its own (weir submit --git-credentials)"
	}
	return "the worker has no credentials for it (weir worker --git-credentials): give the job its own (weir submit --git-credentials)"
}

// publicMark is a file that marks a clone with the worker's rights as public. It is removed once
// credentials are used for the clone. Clones of earlier releases do not have it.
const publicMark = "weir-public"

// publicMarkVariable is the environment variable that gives the credential helper the path of
// publicMark. Git calls the helper only if a server asks for a login, and the helper removes the
// file before it answers.
const publicMarkVariable = "WEIR_PUBLIC_MARK"

// guardPublicMark makes sure that the clone loses its mark before a command sends credentials.
func (c *clone) guardPublicMark(cmd *command) error {
	mark := cmp.Or(cmd.publicMark, filepath.Join(c.bare, publicMark))
	cmd.env = append(cmd.env, publicMarkVariable+"="+mark)
	if !cmd.ssh && !c.sendsCertificate() {
		// Over HTTP, the credential helper removes the mark. ssh and client certificates log in
		// without it, so for them the mark is removed below.
		return nil
	}
	if err := os.Remove(mark); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mark the clone as private: %w", err)
	}
	return nil
}

// isPublic reports whether everything in the clone was fetched without credentials.
func (c *clone) isPublic() bool {
	_, err := os.Stat(filepath.Join(c.bare, publicMark))
	return c.rights == noRights || (c.rights.isWorkers() && err == nil)
}

// confirmAccess asks the server whether the job may read a clone that is not public. That is needed
// because credentials can be revoked, and a job may bring wrong ones. If the server asks for no
// login, the clone is public from then on. The clone is locked.
func (c *clone) confirmAccess(ctx context.Context, r Request) error {
	mayLackLogin := c.rights.isWorkers() && !usesSSH(c.url) && !c.sendsCertificate()
	mayBePublic := mayLackLogin && !c.recall().needsLogin
	answered := r.Tags || c.admitted // if the job needs tags, listServerRefs has already asked the server
	hasNothingToLearn := answered && !mayBePublic
	if c.isPublic() || hasNothingToLearn || slices.Contains(r.Client.ProvenClones, c.bare) {
		return nil
	}
	if !mayBePublic {
		output, ok, err := c.listRefs(ctx, nil, "--heads")
		if err != nil || ok {
			return err
		}
		return c.diagnoseServer(ctx, output)
	}
	// named *.lock, so that removeStaleFiles removes it after a crash
	draft, err := os.CreateTemp(c.bare, publicMark+"-*.lock")
	if err != nil {
		return fmt.Errorf("find out whether the clone is public: %w", err)
	}
	_ = draft.Close() // nothing was written
	defer func() { _ = os.Remove(draft.Name()) }()
	list := c.listCommand(io.Discard, []string{"--heads"})
	list.publicMark = draft.Name()
	output, ok, err := c.contactServer(ctx, list)
	switch {
	case err != nil:
		return err
	case !ok:
		return c.diagnoseServer(ctx, output)
	case os.Rename(list.publicMark, filepath.Join(c.bare, publicMark)) != nil:
		// the credential helper has removed the draft, so the server needs a login
		c.remember(func(m *memo) { m.needsLogin = true })
	}
	return nil
}
