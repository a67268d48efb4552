package git

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"
)

// A site may reach its private repositories through url.*.insteadOf, which turns a web address into an ssh address.
// The worker applies such a setting itself, because each address has its own clone, and because it falls back to the
// address as given: the setting may also cover public repositories, which need no key.

// sshRetryDelay is how long the address as given comes first after ssh has failed. So a silent ssh server does not
// delay each job, and a server that refuses the key sees few failed logins.
const sshRetryDelay = 10 * time.Minute

// rewrite is the setting url.BASE.insteadOf = PREFIX.
type rewrite struct{ prefix, base string }

// findSSHAddress returns the ssh address that replaces an address, or "". As in git, the longest prefix decides.
func (a *access) findSSHAddress(url string) string {
	var longest rewrite
	for _, r := range a.rewrites {
		if strings.HasPrefix(url, r.prefix) && len(r.prefix) > len(longest.prefix) {
			longest = r
		}
	}
	replaced := longest.base + strings.TrimPrefix(url, longest.prefix)
	if replaced == url || !usesSSH(replaced) {
		return ""
	}
	return replaced
}

// cloneOverSSH returns the clone of the ssh address that replaces the request's. It returns nil if there is no such
// address, if the job has its own credentials for the request's, or if the client may not use the worker's keys.
func (s *Source) cloneOverSSH(r Request, log io.Writer) *clone {
	rights, _ := s.chooseRights(r)
	r.URL = s.access.findSSHAddress(r.URL)
	if r.URL == "" || rights != workerRights {
		return nil
	}
	return s.cloneOf(r, log)
}

// chooseClones returns the clones that can serve a request, in the order in which to try them.
func (s *Source) chooseClones(ctx context.Context, r Request, log io.Writer) ([]*clone, error) {
	given := s.cloneOf(r, log)
	overSSH := s.cloneOverSSH(r, log)
	if overSSH == nil {
		return []*clone{given}, nil
	}
	hasLogin, err := given.hasWebLogin(ctx)
	switch {
	case err != nil || hasLogin:
		return []*clone{given}, err
	case time.Since(given.recall().sshFailedAt) < sshRetryDelay:
		return []*clone{given, overSSH}, nil
	}
	return []*clone{overSSH, given}, nil
}

// noteFallback records that the second of the clones from chooseClones has worked after the first had failed.
func (s *Source) noteFallback(r Request, worked *clone) {
	var failedAt time.Time // It stays zero if ssh has worked, so that ssh comes first again.
	if worked.url == r.URL {
		failedAt = time.Now()
	}
	s.cloneOf(r, nil).remember(func(m *memo) { m.sshFailedAt = failedAt })
}

// hasWebLogin reports whether the worker has a password or a client certificate for the clone's address.
func (c *clone) hasWebLogin(ctx context.Context) (bool, error) {
	transport := c.parsedAddress().Transport
	if transport != "https" && transport != "http" {
		return false, nil
	}
	if transport == "https" && c.access.certificate {
		if slices.ContainsFunc(c.access.env, isCertificateSetting) {
			return true, nil
		}
		_, isSet, err := c.runGit(ctx, command{dir: c.dir, args: []string{"config", "--get-urlmatch", "http.sslcert", c.url}})
		if err != nil || isSet {
			return isSet, err
		}
	}
	if c.credentials == "" {
		return false, nil
	}
	input, err := c.tempInputFile("url=" + c.url + "\n")
	if err != nil {
		return false, err
	}
	defer input.Close()
	// The output has the password, so it must go nowhere.
	_, isFound, err := c.runGit(ctx, command{dir: c.dir, stdin: input, args: []string{"credential", "fill"}})
	return isFound, err
}
