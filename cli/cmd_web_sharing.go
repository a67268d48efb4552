package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/capability"
)

const sessionKeyName = "web-session.key"

// webEnvironment returns environ without WEIR_CONFIG and, unless hasConfig, without WEIR_LISTEN and
// WEIR_CONNECT. These may be meant for a node or a worker on the same machine, and weir web has
// always ignored them.
func webEnvironment(environ []string, hasConfig bool) []string {
	return slices.DeleteFunc(environ, func(line string) bool {
		name, _, _ := strings.Cut(line, "=")
		isAddress := name == "WEIR_LISTEN" || name == "WEIR_CONNECT"
		return name == "WEIR_CONFIG" || (isAddress && !hasConfig)
	})
}

// webStateDir returns the directory in which weir web keeps its files by default, or "".
func webStateDir() string {
	if dirs := filepath.SplitList(os.Getenv("STATE_DIRECTORY")); len(dirs) > 0 { // set by systemd
		return dirs[0]
	}
	dir := os.Getenv("XDG_STATE_HOME")
	if runtime.GOOS == "windows" {
		dir = cmp.Or(dir, os.Getenv("LocalAppData"))
	}
	if home, err := os.UserHomeDir(); err == nil && !filepath.IsAbs(dir) {
		dir = filepath.Join(home, ".local", "state")
	}
	if !filepath.IsAbs(dir) {
		return ""
	}
	return filepath.Join(dir, "weir")
}

// openSignIns loads or creates the session key, so that visitors stay signed in across restarts. If
// the key cannot be stored, it only returns a warning. Without --base-url no key is needed, because
// each start prints a new sign-in link.
func (o *webOptions) openSignIns() (warnings []error, err error) {
	if o.BaseURL == "" && o.keyFile == "" {
		return nil, nil
	}
	dir := webStateDir()
	if o.keyFile == "" && dir == "" {
		err = errors.New("there is no home directory for the session key")
	} else {
		file := cmp.Or(o.keyFile, filepath.Join(dir, sessionKeyName))
		site := strings.TrimRight(o.BaseURL, "/")
		o.SignIns, err = signins.FromFile(file, dir, site, func(w error) { warnings = append(warnings, w) })
	}
	switch {
	case o.keyFile != "" && errors.Is(err, signins.ErrShortKey):
		return nil, cmdenv.UsageError("--session-key-file: %w", err)
	case err != nil:
		warnings = append(warnings, fmt.Errorf("a restart will sign everybody out: %w; name a writable place with --session-key-file", err))
	}
	return warnings, nil
}

// listPublicWarnings returns warnings about what --public exposes, and about serving visitors with
// a capability that has more rights than needed.
func (o *webOptions) listPublicWarnings() (warnings []error) {
	kind := o.Capability.Param(capability.ParamKind)
	if o.Public {
		shown := "the audit (who changed what, from which address, and why), workers, events"
		if kind == "submit" {
			shown = "pools, events"
		}
		warnings = append(warnings, fmt.Errorf("--public shows everyone jobs, logs and artifacts, and also %s and the nodes' "+
			"addresses and versions; --public-jobs shows only jobs, logs and artifacts", shown))
	}
	if o.admitsOthers() && (kind == "admin" || kind == "operator") {
		warnings = append(warnings, fmt.Errorf("weir web holds an %s capability, but only needs to read: "+
			"make one with `weir cap create read`", kind))
	}
	return warnings
}

// admitsOthers reports whether people who have no capability of their own may see pages.
func (o *webOptions) admitsOthers() bool {
	return o.Public || o.PublicJobs || o.UserHeader != ""
}
