package git

import (
	"cmp"
	"context"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

// access is the part of the worker's environment and git configuration that is needed to reach
// servers. Nothing else is inherited: other settings could change what is built, or expose the
// personal logins of the worker's user to jobs.
type access struct {
	env      []string // NAME=value
	settings []string // KEY=value
	path     string   // the worker's PATH, for ssh and the programs that its configuration names
	ssh      string   // a shell command
	openSSH  bool     // the command is OpenSSH, whose options are known
	indirect bool     // git uses a proxy or a client certificate, so only git can probe servers

	certificate bool // git has a client certificate

	rewrites []rewrite // the settings url.*.insteadOf, which git itself does not get; see insteadof.go

	lacksCredentialsFile bool // git may not read Config.Credentials
}

// These variables are passed to git unchanged. The worker's own probes of servers also honour
// sharedVariables, but not gitOnlyVariables.
var (
	sharedVariables  = []string{"http_proxy", "https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY", "SSH_AUTH_SOCK", "GIT_SSH_VARIANT"}
	gitOnlyVariables = []string{
		"all_proxy", "ALL_PROXY", "GIT_PROXY_COMMAND", "GIT_PROXY_SSL_CAINFO", "GIT_PROXY_SSL_CERT", "GIT_PROXY_SSL_KEY",
		"GIT_SSL_CERT", "GIT_SSL_KEY", "GIT_SSL_VERSION", "GIT_SSL_CIPHER_LIST",
	}
)

// These patterns match the configuration keys that are passed on to git, in lower case as git lists
// them. The http.* and credential.* keys may be limited to a URL.
var (
	sharedKeys = lazyregexp.New(`^(http\.([^=]+\.)?(sslcainfo|sslcapath|sslbackend|pinnedpubkey|version|postbuffer|followredirects)|` +
		`credential\.([^=]+\.)?usehttppath|ssh\.variant|protocol\.version)$`)
	gitOnlyKeys = lazyregexp.New(`^(http\.([^=]+\.)?(proxy|proxyauthmethod|proxyssl(cainfo|cert|key)|ssl(cert|key|version|cipherlist))|core\.gitproxy)$`)
)

// isCertificateSetting reports whether a variable or setting gives git a client certificate for servers.
var isCertificateSetting = lazyregexp.New(`^(GIT_SSL_(CERT|KEY)|http\.([^=]+\.)?ssl(cert|key))=`).MatchString

// sshOptions disable prompts, and make ssh detect a dead server within about a minute.
const sshOptions = " -o BatchMode=yes -o ConnectTimeout=60 -o ServerAliveInterval=15 -o ServerAliveCountMax=4"

// readAccess selects from the worker's environment and its git configuration.
func (s *Source) readAccess(ctx context.Context, environ []string) error {
	var a access
	home := lookUpVariable(environ, "HOME")
	for _, dir := range filepath.SplitList(lookUpVariable(environ, "PATH")) {
		if filepath.IsAbs(dir) {
			a.path += dir + string(filepath.ListSeparator)
		}
	}
	for _, name := range slices.Concat(sharedVariables, gitOnlyVariables) {
		if value := lookUpVariable(environ, name); value != "" {
			a.env = append(a.env, name+"="+value)
			a.indirect = a.indirect || slices.Contains(gitOnlyVariables, name)
		}
	}
	authorities := []string{
		lookUpVariable(environ, "GIT_SSL_CAINFO"),
		lookUpVariable(environ, "GIT_SSL_CAPATH"),
		lookUpVariable(environ, "SSL_CERT_FILE"),
	}
	authorities = append(authorities, filepath.SplitList(lookUpVariable(environ, "SSL_CERT_DIR"))...)
	configuredSSH := ""
	for entry := range strings.SplitSeq(s.listConfiguration(ctx, environ), "\x00") {
		key, value, hasValue := strings.Cut(entry, "\n")
		if rest, ok := strings.CutPrefix(value, "~/"); ok && key != "core.sshcommand" {
			value = filepath.Join(home, rest)
		} else if !hasValue {
			value = "true"
		}
		switch {
		case key == "core.sshcommand":
			configuredSSH = value
		case strings.HasPrefix(key, "url.") && strings.HasSuffix(key, ".insteadof"):
			base := strings.TrimSuffix(strings.TrimPrefix(key, "url."), ".insteadof")
			a.rewrites = append(a.rewrites, rewrite{prefix: value, base: base})
		case key == "http.sslcainfo", key == "http.sslcapath":
			authorities = append(authorities, value)
		case sharedKeys.MatchString(key), gitOnlyKeys.MatchString(key):
			a.settings = append(a.settings, key+"="+value)
			a.indirect = a.indirect || gitOnlyKeys.MatchString(key)
		}
	}
	a.certificate = slices.ContainsFunc(slices.Concat(a.env, a.settings), isCertificateSetting)
	a.chooseSSH(cmp.Or(lookUpVariable(environ, "GIT_SSH_COMMAND"), configuredSSH), lookUpVariable(environ, "GIT_SSH"), home)
	bundle, err := s.bundleAuthorities(authorities)
	if bundle != "" {
		a.settings = slices.Insert(a.settings, 0, "http.sslcainfo="+bundle)
	}
	s.access = a
	return err
}

// chooseSSH sets the ssh command: the operator's command or program, or else plain ssh. It appends
// sshOptions, so the operator's own options win: ssh uses the first value of each option.
func (a *access) chooseSSH(command, program, home string) {
	command = strings.TrimSpace(command)
	if command == "" && program != "" {
		command = shellquote.Word(program)
	}
	a.ssh = cmp.Or(command, "ssh")
	a.openSSH = filepath.Base(strings.Trim(strings.Fields(a.ssh)[0], `'"`)) == "ssh"
	if a.openSSH {
		a.ssh += sshOptions
	}
	// The operator's ssh command may refer to $HOME, so set it for that command alone. With $HOME,
	// git and git-lfs would read .netrc.
	if command != "" && home != "" {
		a.ssh = "export HOME=" + shellquote.Word(home) + "; " + a.ssh
	}
}

// listConfiguration returns the git configuration of the machine and of the worker's user.
func (s *Source) listConfiguration(ctx context.Context, environ []string) string {
	var list, complaint strings.Builder
	cmd := exec.Command("git", "config", "--null", "--list")
	cmd.Dir = supervise.RootDir()
	cmd.Env = append(slices.Clone(environ), "LC_ALL=C")
	cmd.Stderr = &complaint
	cmd.Stdout = &list
	if err := outage.RunWithin(ctx, outage.AnswerTimeout, cmd); err != nil {
		s.log.Warn("could not read git's configuration: "+
			"fetches will not use its proxies and certificates", "error", err, "git", errorLine(complaint.String()))
	}
	return list.String()
}

func lookUpVariable(environ []string, name string) string {
	for _, variable := range slices.Backward(environ) {
		if key, value, _ := strings.Cut(variable, "="); key == name || (runtime.GOOS == "windows" && strings.EqualFold(key, name)) {
			return value
		}
	}
	return ""
}
