package gitsource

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

	"github.com/weirbuild/weir/internal/gitaddress"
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

// askTimeout is how long git may take to find out whether a server answers.
const askTimeout = 20 * time.Second

// answers checks that the server answers, even if it refuses the repository.
func (c *clone) answers(ctx context.Context) error {
	err := c.askDirectly(ctx)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return nil // git has its own authorities, and says so if they do not trust it either
	}
	if err == nil || !c.access.indirect {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	if said, ok, _ := c.git(ctx, c.listCommand(io.Discard, []string{"--heads"})); ok || faultOf(said) == faultRefused {
		return nil
	}
	return err
}

// askDirectly asks the server without git.
func (c *clone) askDirectly(ctx context.Context) error {
	switch a := c.address(); a.Transport {
	case "ssh":
		return c.askSSH(ctx)
	case "git":
		return outage.Ask(ctx, c.server(), net.JoinHostPort(a.Host, cmp.Or(a.Port, "9418")), "")
	}
	return outage.AskHTTP(ctx, c.server(), strings.TrimSuffix(c.url, "/")+"/info/refs?service=git-upload-pack")
}

// askSSH connects to the address that the ssh program would use, unless it uses a jump host or
// is an unknown program.
func (c *clone) askSSH(ctx context.Context) error {
	if !c.access.openSSH {
		return nil
	}
	a := c.address()
	args := []string{"-G", "--", strings.TrimPrefix(a.User+"@"+a.Host, "@")}
	if a.Port != "" {
		args = append([]string{"-p", a.Port}, args...)
	}
	args = append([]string{"-c", c.access.ssh + ` "$@"`, "ssh"}, args...)
	said, ok, err := c.git(ctx, command{program: "sh", dir: c.dir, args: args, ssh: true})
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

// address returns the parts of the clone's address.
func (c *clone) address() gitaddress.Address {
	a, _ := gitaddress.Parse(c.url) // Prepare has checked it
	return a
}

// server returns the server's name for people.
func (c *clone) server() string {
	a := c.address()
	return "git server " + strings.TrimSuffix(net.JoinHostPort(a.Host, a.Port), ":")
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
