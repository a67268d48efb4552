package sshshell

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Destination is a machine as the user's ssh configuration describes it.
type Destination struct {
	Text     string // as ssh takes it: [USER@]HOST, or ssh://[USER@]HOST[:PORT]
	Alias    string // the HOST in Text
	HostName string // the host that ssh really connects to

	options []string // ssh options for timeouts that the configuration does not set
}

// destinationPattern matches valid destinations. It rejects text that ssh could read as an option,
// or that the shell of a ProxyCommand could read as syntax.
var destinationPattern = lazyregexp.New(`^(?:(?:\w[\w.@-]*@)?(\w[\w.-]*|[0-9a-fA-F]*:[0-9a-fA-F:.]*:[0-9a-fA-F.]*)|ssh://(?:\w[\w.-]*@)?(\w[\w.-]*)(?::\d+)?)$`)

// LookUp resolves a destination with the user's ssh configuration (ssh -G). It makes no connection.
func LookUp(ctx context.Context, text string) (Destination, error) {
	found := destinationPattern.FindStringSubmatch(text)
	if found == nil {
		return Destination{}, fmt.Errorf("%q is not a destination for ssh: write HOST, USER@HOST or ssh://USER@HOST:PORT", text)
	}
	d := Destination{Text: text, Alias: found[1] + found[2]}
	var complaint bytes.Buffer
	c := exec.CommandContext(ctx, "ssh", "-G", "--", text)
	c.Stderr = &complaint
	out, err := c.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return d, fmt.Errorf("%w: install OpenSSH's client", err)
	}
	if err != nil {
		return d, fmt.Errorf("read ssh's configuration for %s: %w: %s", text, err, bytes.TrimSpace(complaint.Bytes()))
	}
	for line := range strings.Lines(string(out)) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case key == "hostname":
			d.HostName = value
		case key == "connecttimeout" && value == "none":
			d.options = append(d.options, "-o", "ConnectTimeout=30")
		case key == "serveraliveinterval" && value == "0":
			d.options = append(d.options, "-o", "ServerAliveInterval=20")
		}
	}
	return d, nil
}

var userPattern = lazyregexp.New(`^\w[\w.@-]*$`)

// IsUserName reports whether text can be the USER of a destination.
func IsUserName(text string) bool { return userPattern.MatchString(text) }

// WithUser returns the destination with its user set to user, replacing any user that it had.
func WithUser(destination, user string) string {
	rest, isURL := strings.CutPrefix(destination, "ssh://")
	changed := user + "@" + rest[strings.LastIndex(rest, "@")+1:]
	if isURL {
		return "ssh://" + changed
	}
	return changed
}
