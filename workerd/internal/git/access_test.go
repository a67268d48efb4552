//go:build linux

package git

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestPrivateAuthority(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s := newServer(t)
	secure := httptest.NewTLSServer(http.HandlerFunc(s.serve))
	t.Cleanup(secure.Close)
	s.URL = secure.URL
	files, want := []string{"a.bin", "a file"}, "a file"
	if _, err := exec.LookPath("git-lfs"); err == nil {
		files = []string{".gitattributes", tracked, "a.bin", s.startLFS().pointer(want, true)}
	}
	r := s.repo(t, "project")
	commit := r.commitAndPush(files...)
	home := t.TempDir()
	file := filepath.Join(home, "certs", "ca.pem")
	write(t, file, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	write(t, home+"/.gitconfig", "[http]\n\tsslCAInfo = ~/certs/ca.pem\n")
	write(t, home+"/per-url", fmt.Sprintf("[http %q]\n\tsslCAInfo = %s\n", s.URL, file))
	for _, variable := range []string{
		"GIT_SSL_CAINFO=" + file, "GIT_SSL_CAPATH=" + filepath.Dir(file), "SSL_CERT_FILE=" + file,
		"SSL_CERT_DIR=" + t.TempDir() + ":" + filepath.Dir(file), "HOME=" + home, "GIT_CONFIG_SYSTEM=" + home + "/per-url",
	} {
		name, _, _ := strings.Cut(variable, "=")
		t.Run(name, func(t *testing.T) {
			dir, _ := newConfiguredFixture(t, Config{Env: []string{variable}}).mustCheckout(t, r.url, commit)
			wantFile(t, dir, "a.bin", want)
		})
	}
	emptied := newConfiguredFixture(t, Config{Env: []string{"SSL_CERT_FILE=" + file}})
	testenv.Must(t, os.RemoveAll(emptied.dir)) // as an operator does to make room
	emptied.mustCheckout(t, r.url, commit)
	_, _, err := newConfiguredFixture(t, Config{Env: []string{"GIT_SSL_NO_VERIFY=1"}}).checkout(t.Context(), r.url, commit)
	wantFailure(t, err, "certificate", "SSL_CERT_FILE")
}

// The operator's ssh command fetches USER@HOST:PATH, with submodules and their files in Git LFS.
func TestShortAddressesWithAnSSHCommand(t *testing.T) {
	needLFS(t)
	testenv.Need(t, "ssh", "openssh-client")
	s, home := newServer(t), t.TempDir()
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	addSubmodule(r, "lib", "../sub.git", sub.commitAndPush(".gitattributes", tracked, "a.bin", s.startLFS().pointer("a file", true)))
	commit := r.commitAndPush("file", "x")

	// The server runs this program for git-lfs, which learns from it where the files are.
	write(t, home+"/bin/git-lfs-authenticate", fmt.Sprintf("#!/bin/sh\necho '{\"href\": \"%s/info/lfs\"}'\n", sub.url))
	testenv.Must(t, os.Chmod(home+"/bin/git-lfs-authenticate", 0o755))
	t.Setenv("PATH", os.Getenv("PATH")+":"+home+"/bin")
	host, port, _ := strings.Cut(serveSSH(t, home, os.Getuid()), ":")
	write(t, home+"/config",
		fmt.Sprintf("Host forge\n\tHostName %s\n\tPort %s\n\tIdentityFile %s/key\n\tUserKnownHostsFile %[3]s/ssh_known_hosts\n",
			host, port, home))
	write(t, home+"/with-command", "[core]\n\tsshCommand = ssh -F ~/config\n")
	for _, variable := range []string{"GIT_SSH_COMMAND=ssh -F ~/config", "GIT_CONFIG_GLOBAL=" + home + "/with-command"} {
		b := newConfiguredFixture(t, Config{Env: []string{"HOME=" + home, variable}, Clients: allClients})
		b.tags = true
		dir, _ := b.mustCheckout(t, "git@forge:"+r.bare, commit)
		wantFile(t, dir, "lib/a.bin", "a file")
		if origin := gitOutput(t, dir+"/lib", "config", "remote.origin.url"); origin != "git@forge:"+sub.bare {
			t.Errorf("the submodule's origin is %s", origin)
		}
		if err := b.cloneOf(Request{URL: "git@forge:x", Commits: []string{commit}}, nil).probeServer(t.Context()); err != nil {
			t.Errorf("the server is not asked where the command finds it: %v", err)
		}
	}
}

// A web server without git serves a repository as files, here at its root.
func TestPlainWebServer(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	r := newServer(t).repo(t, "project")
	first := r.commitAndPush("file", "one")
	r.commitAndPush("file", "two")
	r.git("--git-dir="+r.bare, "update-server-info")
	plain := httptest.NewServer(http.FileServer(http.Dir(r.bare)))
	t.Cleanup(plain.Close)
	for _, bare := range []bool{true, false} {
		b := newFixture(t)
		b.bare, b.tags = bare, true
		dir, _ := b.mustCheckout(t, plain.URL, first)
		wantFile(t, dir, "file", "one")
		_, _, err := b.checkout(t.Context(), plain.URL, strings.Repeat("d", 40))
		wantFailure(t, err, "does not exist")
	}
}
