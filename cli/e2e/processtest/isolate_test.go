//go:build linux

package processtest

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

// Two teams share a worker with --isolate, whose directories and custom program are in /tmp.
func TestTeamsOnOneWorker(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	testenv.NeedRoot(t)
	t.Parallel()
	w := start(t, local.Config{})
	v := newVault(w, "teams")
	ann, bob := v.ci, w.Path("bob.cap")
	w.ok(w.AdminFile, "client", "add", "bob", "--pool", "teams", "--file", bob)
	submit := func(who string, args ...string) *command {
		return w.startWeir(who, append([]string{"submit", "--pool", "teams"}, args...)...)
	}

	password, login := v.newSecret("login")
	w.Must(os.WriteFile(login, []byte("robot:"+password+"\n"), 0o600))
	repo := newRepository(w)
	repo.guard = func(next http.Handler) http.Handler {
		return newGate(password).guard(next, func(*http.Request) bool { return true }, func(*http.Request) bool { return false })
	}
	defer repo.serve()()
	credentials, program := filepath.Join(v.private, "credentials"), w.Path("program")
	w.Must(os.WriteFile(credentials, []byte("http://robot:"+password+"@"+repo.address+"\n"), 0o600))
	w.Must(os.WriteFile(program, []byte("#!/bin/sh\nwhoami\n"), 0o755))
	flags := []string{"--isolate", "--job-uids", "71920-71921", "--shared-path", w.shared, "--custom", "who=" + program,
		"--git-credentials", credentials, "--git-credentials-for", "teams-ci"}
	worker := w.worker("teams", "shared", v.workerCap, 2, flags...)

	w.checkOutputHas(
		submit(bob, "--kind", "who", "--label", "isolate/tmp=yes", "--label", "isolate/ipc=yes",
			"--label", "isolate/user=yes").wait(), "\nweir-job-71920\n")
	build := []string{"--repo", repo.url(), "--commit", repo.commit, "--", "sh", "-c", `git status --short && cat README && echo "secrets: $WEIR_SECRETS."`}
	w.checkOutputHas(submit(ann, build...).wait(), "\nhello from git\n")
	w.checkOutputHas(submit(bob, build...).wait(), "may not use the worker's credentials")
	w.checkOutputHas(submit(bob, append([]string{"--git-credentials", login}, build...)...).wait(), "\nhello from git\nsecrets: .\n")
	if a := submit(bob, append([]string{"--git-credentials", password}, build...)...).wait(); a.Code != 2 || strings.Contains(a.Err, password) {
		t.Errorf("credentials in the place of their file: exit code %d: %s", a.Code, a.Err)
	}

	const note = "note-of-ann"
	id := strings.TrimSpace(submit(ann, "--detach", "--", "sh", "-c", fmt.Sprintf(
		"test $WEIR_ATTEMPT = 1 || exit 0; touch /tmp/%s %s/written; exec sleep 1000", note, w.shared)).wait().Out)
	w.WaitUntil("the job to write its note", func() bool { return w.exists("written") })
	w.checkOutputHas(submit(bob, "--", "sh", "-c", "test -e /tmp/"+note+" || whoami").wait(), "\nweir-job-71921\n")
	for _, try := range [][]string{{"logs", id}, {"job", "show", id}, {"job", "cancel", id}} {
		w.checkRefused(w.weir(bob, try...), 4)
	}

	countNotes := func() (notes int) {
		// Ignore errors, because files are being deleted during the walk.
		_ = filepath.WalkDir(w.WorkerDir("shared"), func(path string, _ fs.DirEntry, _ error) error {
			if filepath.Base(path) == note {
				notes++
			}
			return nil
		})
		return notes
	}
	w.Must(worker.Signal(syscall.SIGKILL))
	w.waitForExit(worker)
	if countNotes() != 1 {
		t.Error("the job's /tmp is not in the work directory")
	}
	w.worker("teams", "shared", v.workerCap, 2, flags...)
	w.WaitUntil("the /tmp of the killed worker's job to be removed", func() bool { return countNotes() == 0 })
}

func TestRootWorkerKeepsTemporaryFilesApartByDefault(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	testenv.NeedRoot(t)
	t.Parallel()
	w := start(t, local.Config{})
	workerCap, ann, bob := w.createPool("linux", nil), w.createClient("ann"), w.createClient("bob")
	_, err := w.StartWorker("plain", workerCap, "--pool", "linux", "--allow-command", "--job-user", "nobody")
	w.Must(err)
	note := "/tmp/" + filepath.Base(w.Dir) + "-note"
	w.ok(ann, "submit", "--pool", "linux", "--label", "isolate/tmp=yes", "--label", "isolate/ipc=yes", "--", "touch", note)
	w.ok(bob, "submit", "--pool", "linux", "--", "test", "!", "-e", note)
}
