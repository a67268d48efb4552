//go:build linux && !quick

package replaytest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// gitQuestions are asked in each job. Their standard output and exit codes are compared.
var gitQuestions = []string{
	"git status --porcelain --branch",
	"git diff HEAD",
	"git diff --cached --name-status",
	"git diff --name-only HEAD~1",
	"git diff main",
	"git show --stat",
	"git log -p -3",
	"git log --format=%H%d",
	"git describe --always --dirty",
	"git ls-files --stage",
}

const (
	listFiles = `{ find . -name .git -prune -o -type f -exec cksum {} + ; ` +
		`find . -name .git -prune -o -type l -printf '%p -> %l\n' -o -type f -perm -100 -printf '%p is executable\n'; } | LC_ALL=C sort`

	// A job's script prints its answers between these lines, because weir run adds lines of its own.
	beginMark = "=== begin "
	endMark   = "=== end\n"
)

// Besides the questions for git, these aspects of a job are compared.
const (
	exitCode   = "the exit code"
	jobsFiles  = "the files in the job"
	usersFiles = "the user's files afterwards"
)

// jobResult is what a user can see of a job.
type jobResult struct {
	aspects  map[string]string
	messages string // weir's standard error, which is not compared
}

// user has a project, and a cluster whose node, worker and client are all the same program.
type user struct {
	weirtest.Fixture
	variables []string // further ones for all commands
}

func startUser(t *testing.T, program string, workerFlags ...string) *user {
	u := &user{Fixture: weirtest.Start(t, local.Config{Nodes: 1, Binary: program})}
	// Use a long lease TTL. With a short one, leases would expire on a busy machine.
	u.RunAsAdmin("pool", "create", "p", "--lease-ttl", "1m", "--worker-cap", u.Path("worker.cap"))
	u.RunAsAdmin("client", "add", "me", "--file", u.Path("me.cap"))
	u.StartHostWorker(nil, "w1", u.Path("worker.cap"), append([]string{"--pool", "p", "--slots", "2", "--health-check", "0"}, workerFlags...)...)
	u.WaitForWorker("p", "w1")
	u.Must(os.Mkdir(u.Path(usersTree), 0o755))
	u.runScript(usersTree, createProject)
	return u
}

// command returns a command that runs in a working tree. Its commits have a fixed date, so that
// they get the same hashes for each user.
func (u *user) command(tree string, argv ...string) *exec.Cmd {
	const date = "2026-01-01T00:00:00Z"
	ctx, cancel := context.WithTimeout(u.Context(), 10*time.Minute)
	u.Cleanup(cancel)
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	c.Dir = u.Path(tree)
	c.Env = slices.Concat(weirtest.GitEnv, []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + u.Path("home"), "GIT_AUTHOR_DATE=" + date, "GIT_COMMITTER_DATE=" + date,
		"WEIR_POOL=p", "WEIR_CAPABILITY=" + u.Path("me.cap"),
	}, u.variables)
	return c
}

// runScript runs a script that must succeed, and returns its standard output.
func (u *user) runScript(tree, script string) string {
	u.Helper()
	return weirtest.MustRun(u.TB, u.command(tree, "sh", "-ec", script))
}

// runJob runs a script with weir run or weir exec, followed by its flags.
func (u *user) runJob(tree, script string, command ...string) jobResult {
	argv := slices.Concat([]string{u.Binary}, command, []string{"--", "sh", "-c", script})
	r := weirtest.Run(u.TB, u.command(tree, argv...))
	aspects := parseAnswers(r.Out)
	aspects[exitCode] = fmt.Sprintln(r.Code)
	aspects[usersFiles] = u.runScript(tree, listFiles)
	return jobResult{aspects, r.Err}
}

// askGit runs a job that only asks git. It is separate from the build, because weir exec may return
// no changes of a command whose git has lacked a file.
func (u *user) askGit(s step, command string) jobResult {
	r := u.runJob(s.tree, askAllQuestions(), command)
	for _, question := range gitQuestions {
		if r.aspects[question] == "" {
			u.Fatalf("weir %s has not run %q\n%s", command, question, r.messages)
		}
	}
	return r
}

// askGitLocally returns what git answers without weir.
func (u *user) askGitLocally(s step) map[string]string {
	return parseAnswers(u.runScript(s.tree, "set +e\n"+askAllQuestions()))
}

// build runs make in a job, and downloads the program.
func (u *user) build(s step, command string) jobResult {
	u.Must(os.RemoveAll(u.Path(s.tree, "build")))
	script := fmt.Sprintf("make -s || exit\n%sexit %d", markAnswer(jobsFiles, listFiles), s.exitCode)
	return u.runJob(s.tree, script, command, "--artifact", "build/app")
}

func askAllQuestions() string {
	var script strings.Builder
	for _, question := range gitQuestions {
		script.WriteString(markAnswer(question, question+" 2>/dev/null"))
	}
	return script.String()
}

// markAnswer returns a line of a script that prints a command's output and exit code, for parseAnswers.
func markAnswer(aspect, command string) string {
	return fmt.Sprintf("echo '%s%s'; %s; echo \"exit code $?\"; printf %q\n", beginMark, aspect, command, endMark)
}

func parseAnswers(out string) map[string]string {
	answers := map[string]string{}
	for _, part := range strings.Split(out, beginMark)[1:] {
		if marked, _, ok := strings.Cut(part, endMark); ok {
			aspect, answer, _ := strings.Cut(marked, "\n")
			answers[aspect] = answer
		}
	}
	return answers
}
