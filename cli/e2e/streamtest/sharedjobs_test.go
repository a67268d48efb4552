//go:build linux && !quick

package streamtest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/proto/pb"
)

// In these tests the client named "me" plays the role of CI, and shares its jobs with other
// clients.
func TestSharedShell(t *testing.T) {
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"source":       testSharedSource,
		"no-cache":     testSharedShellGetsNoCache,
		"no-secrets":   testSharedShellGetsNoSecrets,
		"kept":         testSharedKeptDirectory,
		"no-workspace": testSharedShellGetsNoWorkspace,
		"running":      testSharedRunningJob,
		"taken-away":   testUnsharingEndsShell,
		"credentials":  testSharedShellUsesOwnCredentials,
		"no-key":       testSharedShellHoldsNoKey,
	})
}

// shareWith adds a client that may see the jobs of the client "me", and returns a world whose
// commands run as the new client.
func (w *world) shareWith(name string, flags ...string) *world {
	viewer := *w
	viewer.user = w.Dir + "/" + name + ".cap"
	w.RunAsAdmin("client", "add", name, "--file", viewer.user)
	if said := w.RunAsAdmin(append([]string{"client", "share", "me", "--with", name}, flags...)...); !strings.Contains(said,
		"variables, logs, uploads and artifacts") {
		w.Errorf("the command says: %s", said)
	}
	return &viewer
}

func testSharedSource(w *world) {
	w.expect(`weir submit --artifact made -- sh -c 'echo input >made' >/dev/null 2>&1`, result{})
	job := w.failJob(fmt.Sprint("--env WHO=job --artifact report --input ", w.findLastJob().Id), "echo printed | tee report")
	ada := w.shareWith("ada")
	ada.expect(`weir jobs | wc -l; weir jobs --client me -n 1 | grep -c failed`, result{Out: "1\n1\n"})
	ada.expect(fmt.Sprintf(`weir logs %d | grep -x printed; cd $SHARED; weir job download %[1]d . >/dev/null 2>&1; cat report`, job),
		result{Out: "printed\nprinted\n"})
	ada.expectOffer(job, "with its source")
	ada.expect(fmt.Sprintf(`weir exec --job %d -- sh -c 'echo $WHO; cat sub/file made'`, job), result{Out: "job\ntext\ninput\n", Err: "a job of your own"})
	if shell := w.findLastJob(); shell.Client != "ada" {
		w.Errorf("the shell is charged to %s", shell.Client)
	}
}

func testSharedShellHoldsNoKey(w *world) {
	job, ivy := w.failJob("--concurrency deploy=1 --priority 5 --urgent", "true"), w.shareWith("ivy")
	ivy.expect(fmt.Sprintf(`weir exec --job %d -- true`, job), result{Err: "concurrency key deploy may run beside yours"})
	if shell := w.findLastJob(); shell.Concurrency != nil || shell.Priority != 0 || shell.Urgent {
		w.Errorf("the shell has the rank or the key of the shared job: %v", shell)
	}
	for _, command := range []string{"rerun", "cancel", "delete-artifacts"} {
		line := fmt.Sprint("weir job ", command, " ", job)
		if got := ivy.runScript(line); got.Code == 0 || !strings.Contains(got.Err, "ask an operator to run `"+line+"`") {
			w.Errorf("%s: %+v", line, got)
		}
	}
}

func testSharedShellGetsNoCache(w *world) {
	const flags = `--cache '~/cache' --cache out`
	w.expect(`weir submit --upload . `+flags+` -- sh -c 'echo good | tee ~/cache/file out/file' >/dev/null 2>&1`, result{})
	look := fmt.Sprintf(`weir exec --job %d -- sh -c '! grep -r . ~/cache out && echo bad | tee ~/cache/file >out/file'`, w.findLastJob().Id)
	bob := w.shareWith("bob", "--kept-directories")
	for range 2 {
		bob.expect(look, result{Err: "starting"})
	}
	if saved := bob.runScript("weir cache list").Out; strings.Contains(saved, " host ") {
		w.Errorf("the shell has saved caches:\n%s", saved)
	}
}

func testSharedShellGetsNoSecrets(w *world) {
	w.Must(os.WriteFile(w.shared+"/token", []byte("the-token"), 0o600))
	job := w.failJob("--keep-failed 10m --secret token:$SHARED/token", `cp $WEIR_SECRETS/token copied || exit 0`)
	carol := w.shareWith("carol", "--kept-directories")
	carol.expectOffer(job, "with its source")
	carol.expect(fmt.Sprintf(`echo 'echo ${WEIR_SECRETS-none}; ! grep -r the-token ..' | weir shell %d`, job),
		result{Out: "none\n", Err: "had secrets or credentials"})
}

func testSharedKeptDirectory(w *world) {
	job := w.failJob("--keep-failed 10m --cache build", "touch built build/cached")
	look := fmt.Sprintf(`weir exec --job %d -- sh -c 'find . -type f ! -path "*/.git/*" | sort; touch mine'`, job)
	dan := w.shareWith("dan")
	dan.expect(look, result{Out: "./sub/file\n", Err: "weir client share me --with dan --kept-directories"})
	w.RunAsAdmin("client", "share", "me", "--with", "dan", "--kept-directories")
	dan.expectOffer(job, "in a copy of its directory")
	dan.expect(look, result{Out: "./built\n./sub/file\n", Err: "a copy of the directory"})
	w.expect(look, result{Out: "./build/cached\n./built\n./sub/file\n", Err: "as the failure left it"})
	w.expect(`weir cache clear >/dev/null 2>&1`, result{})
	dan.expect(look, result{Out: "./sub/file\n", Err: "was cleared"})
}

func testSharedShellGetsNoWorkspace(w *world) {
	w.expect(`weir exec -- sh -c 'touch ~/note'`, result{})
	job := w.findLastJob().Id
	w.shareWith("eve", "--kept-directories").expect(fmt.Sprintf(`weir exec --job %d -- sh -c 'ls; ls ~'`, job), result{Out: "sub\n", Err: "a job of your own"})
}

func testSharedRunningJob(w *world) {
	job, fay := w.startDetached("--allow-shell"), w.shareWith("fay")
	fay.expectOffer(job.Id, "")
	fay.expect(fmt.Sprintf(`echo 'test $WEIR_JOB_ID != %d' | weir shell %[1]d`, job.Id), result{Err: "is running; its command is"})
}

func testUnsharingEndsShell(w *world) {
	job := w.failJob("", "true")
	gus := w.shareWith("gus")
	t := gus.startOnTerminal(w.Binary, "shell", fmt.Sprint(job))
	t.typeAndAwait("echo $((6 * 7))ready\n", "42ready")
	w.RunAsAdmin("client", "share", "me", "--without", "gus")
	t.typeAndAwait("", "no longer shares its jobs with gus")
	t.expectExit(255)
	w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
	gus.expect(fmt.Sprint("weir shell ", job), result{Code: 255, Err: "weir client share me --with gus"})
}

// A shell in a shared job must not expose a repository that the worker fetched with credentials for
// another client, neither through a checkout nor through a kept directory.
func testSharedShellUsesOwnCredentials(w *world) {
	repo := w.inNewTree("echo private >code" + commitAll)
	backend := weirtest.GitHandler(w.TB, repo.tree)
	server := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "the-password" {
			out.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			out.WriteHeader(http.StatusUnauthorized)
			return
		}
		backend.ServeHTTP(out, r)
	}))
	defer server.Close()
	login := w.Path("login")
	w.Must(os.WriteFile(login, []byte(strings.Replace(server.URL, "//", "//user:the-password@", 1)+"\n"), 0o600))
	w.startWorker("lender", 1, "--label", "lends=yes", "--git-credentials", login, "--git-credentials-for", "me")
	w.Cleanup(w.workers["lender"].Kill)
	repo.runScript(
		fmt.Sprintf(`weir submit --label lends=yes --keep-failed 10m --repo %s/.git --commit $(git rev-parse HEAD) -- sh -c 'touch built; exit 3'`, server.URL))
	job := w.findLastJob()
	if job.Outcome.GetExitCode() != 3 {
		w.Fatal(job)
	}
	hal := w.shareWith("hal", "--kept-directories")
	look := fmt.Sprintf(`weir exec --job %d %%s -- ls`, job.Id)
	hal.expect(fmt.Sprintf(look, ""), result{Code: 255, Err: "may not use the worker's credentials"})
	hal.expect(fmt.Sprintf(look, "--allow-shell --git-credentials <(echo user:the-password)"), result{Out: "code\n", Err: "its checkout needs credentials"})
	w.RunAsAdmin("client", "share", "me", "--with", "hal")
	hal.expect(fmt.Sprintf(look, ""), result{Code: 255, Err: "may not use the worker's credentials"})
	w.RunAsAdmin("worker", "pause", "p", "lender")
}
