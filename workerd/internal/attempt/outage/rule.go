package outage

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// Trouble is the kind of a failed request. It decides the wait, together with whether the repository
// has worked on this worker.
type Trouble int

const (
	// Unavailable means that the service does not answer, drops the connection before the login, or
	// reports that it cannot work now.
	Unavailable Trouble = iota
	// Unclear is any failure that no other Trouble describes, and that is no clear refusal.
	Unclear
	// NotFound is a 404 for a git repository. It is a refusal unless the repository has worked.
	NotFound
	// NeedsLogin is a 401 for a git repository. It is a refusal unless the repository has worked without
	// a login: GitHub throttles such downloads with a 401.
	NeedsLogin
	// NoRoute is a 404 for a path that every such server has, such as a registry's /v2/.
	NoRoute
	// NoAddress means that DNS does not know the server's name. An Unavailable error that wraps such a
	// *net.DNSError counts as NoAddress too. After the wait, the job may move as with NoAccess.
	NoAddress
	// NoAccess means that this worker lacks what another may have: the server's host key, its
	// certificate authority, or a login of the worker's own.
	NoAccess
	// Busy means that the service runs, but reports that it cannot serve this request now. The wait is
	// that of Unavailable, but a long try does not begin it anew: each try may end so.
	Busy
)

const (
	// DefaultLimit is how long an attempt waits for a service: long enough for a restart or an upgrade.
	DefaultLimit = 5 * time.Minute
	// noRouteLimit is how long a reverse proxy may lack the route to a server that restarts.
	noRouteLimit = time.Minute
	// typoLimit is the wait for a repository whose address may be mistyped.
	typoLimit = 15 * time.Second
	// moveDelay is the time from a job's first failed request until the job may move to a free worker.
	moveDelay = 15 * time.Second
)

// WaitPolicy is how long a job waits for a repository. A job that moves takes it to its next worker.
type WaitPolicy struct {
	Subject   uint64 // a hash of Waiter.Subject
	Limit     time.Duration
	HasWorked bool
	IsPublic  bool // it has worked without a login
}

// choosePolicy returns the wait for a trouble. Its Limit is 0 if waiting cannot help.
func (w Waiter) choosePolicy(trouble Trouble, subject string, watch *Watch) WaitPolicy {
	sum := sha256.Sum256([]byte(subject))
	p := watch.earlierPolicy(binary.BigEndian.Uint64(sum[:]))
	p.HasWorked = p.HasWorked || w.History.HasWorked(subject)
	p.IsPublic = p.IsPublic || w.History.HasWorked(PublicSubject(subject))
	longest := cmp.Or(w.Limit, DefaultLimit)
	var own time.Duration
	switch {
	case trouble == NoAccess, trouble == NotFound && !p.HasWorked, trouble == NeedsLogin && !p.IsPublic:
		return WaitPolicy{}
	case trouble == NotFound, trouble == NeedsLogin, trouble == NoRoute:
		own = noRouteLimit
	case trouble == Unavailable, trouble == Busy, p.HasWorked:
		own = longest
	default:
		own = typoLimit
	}
	p.Limit = min(max(p.Limit, own), longest)
	return p
}

func (w Waiter) troubleOf(e *Error) Trouble {
	if e.Trouble == Unavailable && !w.Known && findMissingHost(e) != "" {
		return NoAddress
	}
	return e.Trouble
}

// findMissingHost returns the name that DNS has not found, or "" if err has another cause.
func findMissingHost(err error) string {
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return dns.Name
	}
	return ""
}
