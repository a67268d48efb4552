// Package gitaddress reads the addresses of git repositories as git does, and checks commit
// hashes. Nodes and workers share it, so a worker accepts what a node has accepted.
//
// It refuses local paths, remote helpers, credentials, and parts that git or ssh could take for
// an option. Its errors never quote an address, which may contain the password that they refuse.
package gitaddress

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Limits of a job's source.
const (
	MaxLength  = 2048 // bytes of an address
	MaxCommits = 16
)

// Transports are the protocols that git may use, separated by colons.
const Transports = "http:https:git:ssh"

// Address is the address of a repository.
type Address struct {
	Transport string // one of Transports
	User      string // only with ssh; may be empty
	Host      string // without brackets
	Port      string // may be empty
	Path      string
	// Extended is true for the forms that workers up to release 0.2.0 refuse: HOST:PATH,
	// git+ssh://, ssh+git://, or a URL without a path.
	Extended bool
}

var (
	errForm = errors.New("the repository's address is not of the form SCHEME://HOST/PATH or USER@HOST:PATH; " +
		"local paths and remote helpers are not allowed")
	errOption      = errors.New("the repository's address has a user, host or path that begins with '-'")
	errCredentials = errors.New("the repository's address carries credentials (a password, or a user that may be a token), " +
		"which everyone who sees the job could read: leave them out, and give the job or the worker git credentials instead")
)

// Parse reads a URL, or an address in ssh's short form [USER@]HOST:PATH.
func Parse(text string) (Address, error) {
	if text == "" || len(text) > MaxLength {
		return Address{}, fmt.Errorf("the repository's address is %d bytes, want 1 to %d", len(text), MaxLength)
	}
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f || r == '"' || r == '\\' }) {
		return Address{}, errors.New("the repository's address contains a quote, a backslash or a control character")
	}
	parse := parseShort
	if strings.Contains(text, "://") {
		parse = parseURL
	}
	a, err := parse(text)
	if err != nil {
		return Address{}, err
	}
	for _, part := range []string{a.User, a.Host, strings.TrimPrefix(a.Path, "/")} {
		if strings.HasPrefix(part, "-") {
			return Address{}, errOption
		}
	}
	return a, nil
}

// webUser matches the user of an HTTP address that has no password.
var webUser = lazyregexp.New(`^(https?://)[^/:@]*@`)

// WithoutWebUser removes the user name from an HTTP address. Git hosting sites often include one,
// but Parse refuses it. The worker uses its own credentials instead.
func WithoutWebUser(text string) string { return webUser.ReplaceAllString(text, "$1") }

// parseURL parses an address of the form SCHEME://HOST/PATH. It refuses the parts that may hold credentials: a
// password, a query, and a user other than an ssh account.
func parseURL(text string) (Address, error) {
	if strings.Contains(text, " ") {
		return Address{}, errors.New("the repository's address contains a space: write %20 for it")
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return Address{}, errForm
	}
	scheme, _, _ := strings.Cut(text, "://") // u.Scheme is in lower case, but git compares exactly
	a := Address{Transport: scheme, User: u.User.Username(), Host: u.Hostname(), Port: u.Port(), Path: u.Path}
	if scheme == "git+ssh" || scheme == "ssh+git" {
		a.Transport = "ssh"
		a.Extended = true
	}
	_, hasPassword := u.User.Password()
	isPlainSSHUser := a.Transport == "ssh" && !strings.Contains(a.User, ":")
	mayHoldCredentials := hasPassword || (u.User != nil && !isPlainSSHUser)
	switch {
	case !isTransport(a.Transport):
		return a, fmt.Errorf("the repository's address has scheme %.20q: use https, ssh, http or git", scheme)
	case mayHoldCredentials:
		return a, errCredentials // with ssh, a user names an account; elsewhere it is often a token
	case u.RawQuery != "" || u.ForceQuery:
		return a, errors.New(
			"the repository's address has a query (what follows '?'), which everyone who sees the job could read: " +
				"leave it out, and give the worker access instead")
	case u.Fragment != "":
		return a, errors.New("the repository's address has a fragment (what follows '#'): leave it out, and name the commit instead")
	case a.Path == "" && !strings.HasPrefix(a.Transport, "http"): // only a web server may have a repository at its root
		return a, errors.New("the repository's address names no repository on its host: write SCHEME://HOST/PATH")
	}
	a.Extended = a.Extended || strings.Trim(a.Path, "/") == ""
	return a, nil
}

const (
	userPattern = `(?:([\pL\pN_.+=~@-]+)@)?`
	hostPattern = `([\pL\pN_-][\pL\pN_.+-]*)`
)

// shortForms match the user, host, port and path of ssh's short form. Brackets enclose an IPv6
// address, or a host with its port.
var shortForms = []*lazyregexp.Regexp{
	lazyregexp.New(`^` + userPattern + hostPattern + `():(.*)$`),
	lazyregexp.New(`^\[` + userPattern + hostPattern + `(?::(\d{1,5}))?\]:(.*)$`),
	lazyregexp.New(`^` + userPattern + `\[` + hostPattern + `(?::(\d{1,5}))?\]:(.*)$`),
	lazyregexp.New(`^` + userPattern + `\[([[:xdigit:]:.]+(?:%\w+)?)()\]:(.*)$`),
}

// misplacedLogin matches USER:PASSWORD@HOST, where git would take the user for the host.
var misplacedLogin = lazyregexp.New(`^[^@:]*:[^/]*@|:.*@.*:`)

// parseShort parses ssh's short form, [USER@]HOST:PATH. It refuses texts that only look like that form, such as
// a Windows path, a mistyped URL, or an address with a password.
func parseShort(text string) (Address, error) {
	for _, form := range shortForms {
		part := form.FindStringSubmatch(text)
		if part == nil {
			continue
		}
		a := Address{Transport: "ssh", User: part[1], Host: part[2], Port: part[3], Path: part[4], Extended: true}
		isDrive := len(a.Host) == 1 && strings.HasPrefix(a.Path, "/")
		isAlwaysScheme := a.Host == "file" || a.Host == "http" || a.Host == "https"
		isScheme := isAlwaysScheme || (strings.HasPrefix(a.Path, "/") && isTransport(a.Host))
		switch {
		case strings.HasPrefix(a.Path, ":"), a.User == "" && (isDrive || isScheme): // HELPER::ADDRESS, C:/DIR, https:/HOST
			return a, errForm
		case misplacedLogin.MatchString(text):
			return a, errCredentials
		case strings.TrimSpace(a.Path) == "":
			return a, errors.New("the repository's address names no repository on its host: write USER@HOST:PATH")
		}
		return a, nil
	}
	return Address{}, errForm
}

func isTransport(name string) bool { return slices.Contains(strings.Split(Transports, ":"), name) }

var fullHash = lazyregexp.New(`^([[:xdigit:]]{40}|[[:xdigit:]]{64})$`)

// ParseCommits checks the commits of a job and returns them in lower case, as git prints them.
func ParseCommits(commits []string) ([]string, error) {
	if n := len(commits); n == 0 || n > MaxCommits {
		return nil, fmt.Errorf("the git context names %d commits, want 1 to %d", n, MaxCommits)
	}
	hashes := make([]string, len(commits))
	for i, c := range commits {
		if !fullHash.MatchString(c) {
			return nil, fmt.Errorf("commit %.80q: give its full hash, 40 or 64 hex digits (git rev-parse REF prints it): "+
				"a name could mean another commit in the next attempt", c)
		}
		if len(c) != len(commits[0]) {
			return nil, errors.New("the git context mixes commit hashes of 40 and of 64 digits: a repository has only one kind")
		}
		hashes[i] = strings.ToLower(c)
	}
	return hashes, nil
}
