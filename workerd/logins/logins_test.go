package logins

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestClientsIncludeOnlyWhomTheyName(t *testing.T) {
	for _, c := range []struct {
		clients                   Clients
		hasAnn, hasOthers, isList bool
	}{
		{nil, false, false, false},
		{Clients{}, false, false, true},
		{Clients{"ann"}, true, false, true},
		{Clients{All}, true, true, false},
	} {
		if c.clients.Includes("ann") != c.hasAnn || c.clients.Includes("bob") != c.hasOthers || c.clients.Includes("") != c.hasOthers {
			t.Errorf("%#v includes the wrong clients", c.clients)
		}
		if c.clients.IsList() != c.isList {
			t.Errorf("%#v is a list: %v", c.clients, !c.isList)
		}
	}
}

func TestFindNamesLoginsWithoutTheirSecrets(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{
		"SSH_AUTH_SOCK", "GIT_SSH_COMMAND", "GIT_SSH", "GIT_SSL_CERT", "DOCKER_CONFIG", "REGISTRY_AUTH_FILE", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(home, ".gitconfig"))
	defer func(dir string) { systemSSHDir = dir }(systemSSHDir)
	systemSSHDir = t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(home, filepath.FromSlash(name))
		testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}

	write(".ssh/authorized_keys", "ssh-ed25519 AAAA\n")
	write(".ssh/config", "Host *\n#  IdentityFile ~/.ssh/old\n")
	write(".gitconfig", "[http]\nproxy = proxy.test\nsslCAInfo = /ca.pem\n")
	write(".docker/config.json", `{"auths":{}}`)
	if found := Find(home); !slices.Equal(found.Git, findTickets()) || found.Registries != nil {
		t.Errorf("a user without logins has %q", found)
	}

	key := write(".ssh/forge", "-----BEGIN OPENSSH PRIVATE KEY-----\nc2VzYW1l\n-----END OPENSSH PRIVATE KEY-----\n")
	config := write(".ssh/config", "Host *\r\n  identityfile=/keys/forge\r\n")
	write(".gitconfig", "[http \"https://ann:sesame@forge.test\"]\nsslCert = /ann.pem\n")
	docker := write(".docker/config.json", `{"auths":{"b.test":{"password":"sesame"}},"credHelpers":{"a.test":"pass","b.test":"pass"}}`)
	found := Find(home)
	wantGit := []string{"the ssh key " + key, "the ssh keys that " + config + " names", "the client certificate of git's http.sslCert"}
	if !slices.Equal(found.Git, append(wantGit, findTickets()...)) {
		t.Errorf("git's logins are %q", found.Git)
	}
	if got := strings.Join(found.Registries, "; "); got != "the login for a.test in "+docker+"; the login for b.test in "+docker {
		t.Errorf("the registries' logins are %s", got)
	}
}
