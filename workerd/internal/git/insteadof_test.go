//go:build linux

package git

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/logins"
)

var alice = Client{Name: "alice", Scope: "client/alice/1"}

func TestOnlyTheLongestRewriteCountsAndOnlyForSSH(t *testing.T) {
	a := access{rewrites: []rewrite{
		{"https://forge.test/", "git@forge.test:"},
		{"https://forge.test/team/", "ssh://git@team.test:2222/"},
		{"https://forge.test/token/", "https://token@forge.test/token/"},
		{"https://local.test/", "/srv/git/"},
	}}
	for url, want := range map[string]string{
		"https://forge.test/a.git":       "git@forge.test:a.git",
		"https://forge.test/team/a.git":  "ssh://git@team.test:2222/a.git",
		"https://forge.test/token/a.git": "",
		"https://local.test/a.git":       "",
		"git@other.test:a.git":           "",
	} {
		if got := a.findSSHAddress(url); got != want {
			t.Errorf("%s becomes %q, want %q", url, got, want)
		}
	}
}

// rewritingSite is a web server whose repositories the worker's git configuration sends over ssh.
type rewritingSite struct {
	*server
	home string
}

func newRewritingSite(t *testing.T) rewritingSite {
	testenv.Need(t, "ssh", "openssh-client")
	s := rewritingSite{newServer(t), t.TempDir()}
	s.requireLogin("private")
	address := serveSSH(t, s.home, os.Getuid())
	// The file "ssh-error" stands for a failure of ssh, and "ssh-calls" counts its connections.
	write(t, s.home+"/fetch-ssh", `#!/bin/sh
echo >>~/ssh-calls
test -s ~/ssh-error && cat ~/ssh-error >&2 && exit 255
exec ssh -F /dev/null -o IdentityAgent=none -i ~/key -o UserKnownHostsFile="$HOME/ssh_known_hosts" "$@"
`)
	testenv.Must(t, os.Chmod(s.home+"/fetch-ssh", 0o755))
	write(t, s.home+"/.gitconfig", fmt.Sprintf("[url \"ssh://git@%s%s/\"]\ninsteadOf = %s/\n[core]\nsshCommand = ~/fetch-ssh\n[ssh]\nvariant = ssh\n",
		address, s.root, s.URL))
	return s
}

func (s rewritingSite) newWorker(t *testing.T, credentials string) *fixture {
	b := newLoginFixture(t, Config{Env: []string{"HOME=" + s.home}, Clients: logins.Clients{alice.Name}, Credentials: credentials})
	b.client = alice
	return b
}

func (s rewritingSite) hasCalledSSH() bool { return os.Remove(s.home+"/ssh-calls") == nil }

func TestRewriteToSSHAppliesUnlessThereIsAWebLogin(t *testing.T) {
	s := newRewritingSite(t)
	sub, r := s.repo(t, "private-lib"), s.repo(t, "private")
	commit := r.commitSubmodule("../private-lib.git", sub.commitAndPush("file", "x"))
	writeCredentials := func(server string) string {
		file := t.TempDir() + "/credentials"
		testenv.Must(t, os.WriteFile(file, []byte(strings.Replace(server, "://", "://"+url.UserPassword("a", sesame).String()+"@", 1)+"\n"), 0o600))
		return file
	}

	b := s.newWorker(t, writeCredentials("https://other.test"))
	b.bare = false
	dir := b.wantAdmitted(t, alice, r.url, commit)
	wantFile(t, dir, "lib/file", "x")
	if origin := gitOutput(t, dir, "config", "remote.origin.url"); origin != r.url || !s.hasCalledSSH() {
		t.Errorf("the origin is %s, or ssh was not used", origin)
	}
	if !b.HasClone(b.Clone(Request{URL: r.url, Commits: []string{commit}, Client: alice})) {
		t.Error("the job has left no clone")
	}

	b.bare = true
	b.wantRefused(t, bob, "requires a login", r.url, commit)
	b.wantAdmitted(t, alice.with(ann.Credentials), r.url, commit)
	s.newWorker(t, writeCredentials(s.URL)).wantAdmitted(t, alice, r.url, commit)
	if s.hasCalledSSH() {
		t.Error("ssh was used for another client, or in spite of a login")
	}
}

func TestAddressAsGivenFollowsAFailureOfSSH(t *testing.T) {
	s := newRewritingSite(t)
	public, private := s.repo(t, "public"), s.repo(t, "private")
	publicCommit, privateCommit := public.commitAndPush("file", "x"), private.commitAndPush("file", "y")
	const refused, down = "git@forge: Permission denied (publickey).", "ssh: connect to host forge port 22: Connection refused"
	for _, failure := range []string{refused, down} {
		write(t, s.home+"/ssh-error", failure)
		b := s.newWorker(t, "")
		for _, wantsSSH := range []bool{true, false} {
			if _, err := b.prepareWatched(t, public.url, publicCommit, nil); err != nil || s.hasCalledSSH() != wantsSSH {
				t.Errorf("after %q: %v; ssh should have been tried: %v", failure, err, wantsSSH)
			}
		}
	}

	b := s.newWorker(t, "")
	b.outage.Limit = time.Minute
	write(t, s.home+"/ssh-error", refused)
	b.wantFailureAtOnce(t, private.url, privateCommit, "Permission denied", true)
	write(t, s.home+"/ssh-error", down)
	b.wantWaitAndSuccess(t, private.url, privateCommit, func() { write(t, s.home+"/ssh-error", "") })
	b.wantFailureAtOnce(t, private.url, strings.Repeat("1", 40), "does not exist", false)
}

func TestAddressAsGivenProvidesLFSFilesThatSSHRefuses(t *testing.T) {
	needLFS(t)
	s := newRewritingSite(t)
	r := s.repo(t, "public")
	commit := r.commitAndPush(".gitattributes", tracked, "a.bin", s.startLFS().pointer("a file", true))
	write(t, s.home+"/bin/git-lfs-authenticate", "#!/bin/sh\necho 'LFS Server is not enabled' >&2; exit 1\n")
	testenv.Must(t, os.Chmod(s.home+"/bin/git-lfs-authenticate", 0o755))
	t.Setenv("PATH", os.Getenv("PATH")+":"+s.home+"/bin")
	dir, _ := s.newWorker(t, "").mustCheckout(t, r.url, commit)
	wantFile(t, dir, "a.bin", "a file")
}
