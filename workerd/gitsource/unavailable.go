package gitsource

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/weirbuild/weir/workerd/outage"
)

// await is hold for a server that may be unavailable. It does not lock the clone between two
// tries, so other jobs can use what the clone has.
func (c *clone) await(ctx context.Context, r Request, rebuild bool) (unlock func(), err error) {
	away := false
	err = c.waiter().Do(ctx, c.out, func(ctx context.Context) (err error) {
		if away { // the fetch would hold the lock for minutes if the server does not answer
			if err := c.answers(ctx); err != nil {
				return err
			}
		}
		if unlock, err = c.hold(ctx, r, rebuild); err == nil {
			rebuild = false
			if err = c.fetchLFS(ctx); err != nil {
				unlock()
			}
		}
		_, away = errors.AsType[*outage.Error](err)
		return err
	})
	if none, ok := errors.AsType[*outage.NoHostError](err); ok {
		err = failure("%s cannot be read: %s", c.url, none)
	}
	if err == nil {
		c.known.Store(c.server(), true)
	}
	return unlock, err
}

// waiter returns the waiter for the clone's server.
func (c *clone) waiter() outage.Waiter {
	w := c.outage
	_, w.Known = c.known.Load(c.server())
	return w
}

// answers checks that the server answers. It does not ask about the repository.
func (c *clone) answers(ctx context.Context) error {
	u, err := url.Parse(c.url)
	if err != nil || bySSH(c.url) {
		return c.askSSH(ctx)
	}
	if u.Scheme == "git" {
		port := u.Port()
		if port == "" {
			port = "9418"
		}
		return outage.Ask(ctx, c.server(), net.JoinHostPort(u.Hostname(), port), "")
	}
	return outage.AskHTTP(ctx, c.server(), strings.TrimSuffix(c.url, "/")+"/info/refs?service=git-upload-pack")
}

// askSSH connects to the address that the ssh program would use, unless it uses a jump host.
func (c *clone) askSSH(ctx context.Context) error {
	host, port := c.sshHost()
	args := []string{"-G", "--", host}
	if port != "" {
		args = append([]string{"-p", port}, args...)
	}
	said, ok, err := c.git(ctx, command{program: "ssh", dir: c.dir, args: args, ssh: true})
	if err != nil || !ok {
		return err
	}
	settings := map[string]string{}
	for line := range strings.Lines(said) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		settings[key] = value
	}
	for _, way := range []string{"proxyjump", "proxycommand"} {
		if value := settings[way]; value != "" && value != "none" {
			return nil
		}
	}
	return outage.Ask(ctx, c.server(), net.JoinHostPort(settings["hostname"], settings["port"]), "SSH-")
}

// sshHost returns the host and port that the ssh program gets.
func (c *clone) sshHost() (host, port string) {
	if u, err := url.Parse(c.url); err == nil && u.Scheme == "ssh" {
		return strings.TrimPrefix(u.User.Username()+"@"+u.Hostname(), "@"), u.Port()
	}
	host, _, _ = strings.Cut(c.url, ":")
	return host, ""
}

// server returns the server's name for people.
func (c *clone) server() string {
	host, _ := c.sshHost()
	if u, err := url.Parse(c.url); err == nil && u.Host != "" {
		host = u.Host
	}
	return "git server " + host[strings.LastIndex(host, "@")+1:]
}

// maxStumbles is how often a server that answers may break off a fetch.
const maxStumbles = 6

// stumbled returns the error for a failed fetch of a repository that the server offers.
func (c *clone) stumbled(why string) error {
	c.stumbles++
	switch {
	case c.shallow && c.stumbles > 1:
		return errWhole
	case c.stumbles >= maxStumbles:
		return fmt.Errorf("fetch %s: %s", c.url, why)
	}
	return &outage.Error{Service: c.server(), Err: errors.New(why)}
}
