package git

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitlogin"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
)

// jobLogin is a job's own credentials, while the worker fetches for it.
type jobLogin struct {
	url  string // the job's repository; only its server gets the credentials
	file string // a file in memory with an ssh key, or with a credential helper's answer
}

// openLogin makes the request's credentials available to git until closeLogin is called.
func (s *Source) openLogin(r *Request) (closeLogin func(), err error) {
	if r.Client.Credentials == nil {
		return func() {}, nil
	}
	login, err := gitlogin.Parse(r.Client.Credentials, r.URL)
	if err != nil {
		return nil, newFailure("%s", err)
	}
	text := login.Key
	if text == "" {
		text = "username=" + login.User + "\npassword=" + login.Password + "\n"
	}
	area, err := secretdir.Open(fmt.Sprint(s.dir, " login ", s.logins.Add(1)))
	if err != nil {
		return nil, fmt.Errorf("keep the job's git credentials: %w", err)
	}
	dir, err := area.Make(0, map[string][]byte{"login": []byte(text)}, nil)
	if err != nil {
		area.Close()
		return nil, err
	}
	r.login = &jobLogin{url: r.URL, file: filepath.Join(dir, "login")}
	return func() {
		if err := area.Remove(dir); err != nil {
			s.log.Error("could not remove a job's git credentials from memory", "dir", dir, "error", err)
		}
		area.Close()
	}, nil
}

// withoutCredentials returns a copy of the worker's access without anything that logs in to servers
// as the worker. Logins for proxies are kept.
func (a *access) withoutCredentials() *access {
	own := a.withoutUserLogins()
	own.lacksCredentialsFile = true
	return own
}

// withoutUserLogins is like withoutCredentials, but keeps the file that the operator has given to weir.
func (a *access) withoutUserLogins() *access {
	own := *a
	own.ssh = `sh -c 'echo "ssh needs a key, and this job has none for that server" >&2; exit 255' ssh`
	own.env = slices.DeleteFunc(slices.Clone(a.env), isCertificateSetting)
	own.env = append(own.env, "KRB5CCNAME=MEMORY:") // no Kerberos tickets
	own.settings = slices.DeleteFunc(slices.Clone(a.settings), isCertificateSetting)
	return &own
}

// makeJobAccess returns the access for the clone's server that uses the job's credentials, and none
// of the worker's.
func (c *clone) makeJobAccess(ctx context.Context, login *jobLogin) (*access, error) {
	own := c.access.withoutCredentials()
	if usesSSH(c.url) {
		var err error
		own.ssh, err = c.makeJobSSHCommand(ctx, login.file)
		isVariant := func(v string) bool { return strings.HasPrefix(v, "GIT_SSH_VARIANT=") }
		own.env = append(slices.DeleteFunc(own.env, isVariant), "GIT_SSH_VARIANT=ssh")
		return own, err
	}
	server, err := url.Parse(c.url)
	if err != nil {
		return nil, err
	}
	// Limit the helper to this server. Git and git-lfs ask for credentials again at each server
	// that they are redirected to.
	own.settings = append(own.settings,
		fmt.Sprintf(`credential.%s://%s.helper=!f() { test "$1" = get && cat %s; }; f`,
			server.Scheme, server.Host, shellquote.Word(login.file)))
	return own, nil
}

// routeOptions are the options of ssh that say where a server is and how to recognise it.
var routeOptions = []string{
	"hostname", "port", "user", "addressfamily", "bindaddress", "proxycommand", "proxyusefdpass",
	"hostkeyalias", "userknownhostsfile", "globalknownhostsfile", "knownhostscommand", "stricthostkeychecking", "revokedhostkeys",
}

// makeJobSSHCommand returns an ssh command that offers only the key in keyFile. No option makes ssh
// ignore the keys that its configuration names. So the command reads no configuration, and gets the
// worker's routeOptions on its command line instead.
func (c *clone) makeJobSSHCommand(ctx context.Context, keyFile string) (string, error) {
	workerSSH := c.access.ssh
	if !c.access.openSSH {
		workerSSH = "ssh"
	}
	settings, err := c.readSSHSettings(ctx, workerSSH)
	if err != nil {
		return "", err
	}
	if jumps := strings.Split(settings["proxyjump"], ","); jumps[0] != "" && jumps[0] != "none" {
		last := len(jumps) - 1
		jump := fmt.Sprintf("%s -W %s", workerSSH, shellquote.Word("["+settings["hostname"]+"]:"+settings["port"]))
		if last > 0 {
			jump += " -J " + shellquote.Word(strings.Join(jumps[:last], ","))
		}
		jump += " " + shellquote.Word("ssh://"+jumps[last])
		settings["proxycommand"] = "sh -c " + strings.ReplaceAll(shellquote.Word(jump), "%", "%%")
	}
	text := "ssh -F /dev/null -o IdentitiesOnly=yes -o IdentityAgent=none -o PreferredAuthentications=publickey " +
		"-o UpdateHostKeys=no -i " + shellquote.Word(keyFile)
	for _, name := range routeOptions {
		if value := settings[name]; value != "" {
			text += " -o " + shellquote.Word(name+"="+value)
		}
	}
	return text + sshOptions, nil
}
