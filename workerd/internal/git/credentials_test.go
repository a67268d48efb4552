//go:build linux

package git

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
)

// A private repository is fetched with the credentials of its host; they are in no
// log and no clone, no other host gets them, and a refusal does not erase them.
func TestCredentialsPerHost(t *testing.T) {
	const password = "hunter2-of-git"
	b, s := newFixture(t), newServer(t)
	r := s.repo(t, "private")
	commit := r.commitAndPush("README", "private\n")
	given := ""
	ask := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		user, pass, ok := req.BasicAuth()
		given = user + ":" + pass
		if !ok || given != "robot:"+password {
			w.Header().Set("WWW-Authenticate", "Basic")
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		s.answer(w, req)
	})
	s.before.Store(&ask)

	_, log, err := b.checkout(t.Context(), r.url, commit)
	wantFailure(t, err, "this worker cannot read")

	file := filepath.Join(t.TempDir(), "credentials")
	write := func(text string) {
		t.Helper()
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	b.credentials = file
	write("http://robot:wrong@" + s.Listener.Addr().String() + "\n")
	_, _, err = b.checkout(t.Context(), r.url, commit)
	wantFailure(t, err, "this worker cannot read")
	if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), "robot:wrong@") {
		t.Errorf("a refusal changed the file: %q, %v", text, err)
	}
	write("http://robot:" + password + "@another.example.org\n")
	given = ""
	_, _, err = b.checkout(t.Context(), r.url, commit)
	wantFailure(t, err, "this worker cannot read")
	if strings.Contains(given, password) {
		t.Error("a host got the credentials of another")
	}
	write("https://x:y@example.org\nhttp://robot:" + password + "@" + s.Listener.Addr().String() + "\n")
	dir, more := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "README", "private\n")
	for _, text := range []string{log, more} {
		if strings.Contains(text, password) {
			t.Errorf("the log shows the password: %s", text)
		}
	}
	wantNowhere(t, password, b.dir, b.work)
}

// The worker accepts a file if and only if git finds the login in it.
func TestCredentialsAreReadAsGitReadsThem(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ann's credentials")
	const good = "https://u:sesame@example.org"
	for _, text := range []string{
		good, good + "/\r\n", good + "/team/repo.git\n", "\n# a comment\n\n" + good + "\n\n", "smtp://u:p@mail.example.org:587\n" + good,
		"https://token@other.example.org\nhttps://example.org\n" + good, "https://:sesame@example.org", "https://u:@example.org",
		"https://u%40corp:sesame 100% ^{|}ä:@example.org", `https://CORP\u:sesame@example.org`,
		good + "\r\n", good + " \n", " " + good, "\ufeff" + good, "https://u@corp:sesame@example.org", "https://u:ses@me@example.org",
		"https://u:sesame/1@example.org", "https://u:sesame#1@example.org", "https://sesame@example.org", "example.org u sesame",
	} {
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
		git := exec.Command("git", "-c", credentialHelper(file), "credential", "fill")
		git.Env, git.Stdin = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1",
			"GIT_TERMINAL_PROMPT=0"}, strings.NewReader("url=https://example.org\n")
		found := git.Run() == nil
		err := checkCredentials(file, hclog.NewNullLogger())
		if found != (err == nil) || (err != nil && (!strings.Contains(err.Error(), "line 1") || strings.Contains(err.Error(), "sesame"))) {
			t.Errorf("%q: git finds the login: %v; the worker says: %v", text, found, err)
		}
	}
	testenv.Must(t, os.Chmod(file, 0o644))
	if err := checkCredentials(file, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "mode") {
		t.Errorf("a file that all can read: %v", err)
	}
}
