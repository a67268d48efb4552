//go:build linux

package treetest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/workspacetest"
)

var (
	repositories = flag.Int("repositories", 5, "how many random repositories to ask git about")
	jobsGit      = flag.String("jobs-git", "", "a directory with the git that jobs run, such as an old one")
)

// gitQuestions lists git commands whose output in a job must equal their output in the user's
// repository. The first ones run before git has refreshed its index.
const gitQuestions = `diff-index HEAD
diff-files --name-status
status --porcelain
status --porcelain=v2 --untracked-files=all
status --short --branch
diff
diff --cached
diff --cached --check
diff HEAD --stat
diff HEAD~1
diff --name-only HEAD~3 HEAD --no-renames
diff main
diff main...HEAD
diff-tree -r HEAD
show
show --stat HEAD
show HEAD~1:a
ls-files
ls-files --stage -v
ls-files --modified --deleted
ls-files --others --exclude-standard
ls-files --eol
ls-files --recurse-submodules '*'
ls-tree -r HEAD
grep -n 1
grep --cached -c 2
check-ignore -v x.o
check-attr -a run.bat d/b
clean -n
describe --always --dirty
describe --tags --long
describe --always --match 'api/*'
describe --tags --abbrev=0 --exclude '*-rc'
describe --always --first-parent HEAD~1
tag --merged HEAD
tag --points-at HEAD
rev-parse HEAD HEAD~2 'HEAD^{tree}' --short HEAD
rev-parse --abbrev-ref HEAD --is-shallow-repository
branch --show-current
rev-list --count HEAD
rev-list --left-right --count main...HEAD
merge-base --all main HEAD
log --format='%H %an %ct %s'
log -1 --format=%H -- d
shortlog -s HEAD
archive HEAD | cksum
submodule status | cut -c1-40
fsck --no-dangling --no-progress`

// gitActions lists git commands that must change a job's files just as they change the user's.
var gitActions = []string{
	"revert -n HEAD", "restore --source=HEAD~1 .", "checkout -q HEAD~1 -- .", "checkout -q main", "reset -q --hard HEAD~1", "checkout -q .",
	"stash -q", "clean -qfd", "commit -qam job", "submodule -q update", "submodule -q update --init --force", "gc --quiet", "clone -q . ../clone",
}

// gitActionsOnOldFiles are like gitActions, but need files from old commits. If the history is
// large they may fail in a job, and must then change none of the user's files.
var gitActionsOnOldFiles = []string{
	"restore --source=HEAD~4 .", "checkout -q HEAD~3 -- .", "checkout -qf HEAD~5", "reset -q --hard HEAD~6", "revert -n HEAD~2", "cherry-pick -n HEAD~3",
	"show HEAD~5:d/b >d/b", "submodule -q foreach git restore --source=HEAD~2 .", "read-tree -u --reset HEAD~4",
	"restore --source=$(git rev-list main | head -3 | tail -1) .", "restore --source=$(git rev-list origin/main | head -2 | tail -1) .",
}

// usersSteps lists the shell commands with which the user changes the repository. They are allowed
// to fail. $N is a number that is new in each step.
var usersSteps = []string{
	"echo $N >>a", "echo $N >d/b; git add d/b", "echo $N >new$N", "echo $N >later$N; git add -N later$N", "rm c", "git rm -q d/e/f", "git mv a moved$N",
	"chmod +x c", "ln -s a link$N; git add link$N", `printf '%s\r\n' $N >run.bat; git add run.bat`, `printf '%s\r\n' $N >c`, "echo $N >x.o",
	"git commit -qam $N", "git add -A; git commit -qm $N", "git commit -q --amend --allow-empty -m $N", "git tag -am $N v$N", "git tag api/$N HEAD~2",
	"git tag -am $N inner$N; git tag -am $N api/outer$N inner$N; git tag -d inner$N", "git checkout -q --detach HEAD~1", "git checkout -qb topic$N",
	"git checkout -q main", "git reset -q --hard", "git merge -q origin/main; git merge --quit", "git gc --quiet", "git update-index --assume-unchanged c",
	"git -C lib checkout -q HEAD~1", "git update-index --cacheinfo 160000,$(git -C lib rev-parse side),lib", "echo 'd/* text' >.git/info/attributes",
}

func TestJobsGitAnswersAsTheUsersDoes(t *testing.T) {
	t.Parallel()
	for i := range testenv.Shrink(t, *repositories, 1) {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := newRandomRepository(t, seed)
			for range testenv.Shrink(t, 3, 1) {
				for range 1 + r.random.IntN(4) {
					r.playStep(r.pick(usersSteps))
				}
				r.compareAnswers()
				r.compareAction(r.pick(gitActions), false)
				r.compareAction(r.pick(gitActionsOnOldFiles), r.isLarge)
			}
		})
	}
}

// randomRepository is a working tree and its workspace.
type randomRepository struct {
	t         *testing.T
	random    *rand.Rand
	steps     []string
	top       string
	store     *memoryStore
	workspace *workspacetest.Workspace
	commands  uint64
	isLarge   bool // the history is too large for the job to get old files
}

func newRandomRepository(t *testing.T, seed uint64) *randomRepository {
	dir := makeScratchDir(t)
	r := &randomRepository{
		t:         t,
		random:    rand.New(rand.NewPCG(seed, 0)),
		top:       dir,
		store:     &memoryStore{},
		workspace: &workspacetest.Workspace{Dir: makeScratchDir(t)},
	}
	r.isLarge = seed%2 == 0
	r.must(os.WriteFile(filepath.Join(dir, "commits"), []byte(r.describeCommits(30)), 0o644))
	setUp := fmt.Sprintf(`set -e; export GIT_DEFAULT_HASH=%s
git init -q -b main origin; cd origin; git fast-import --quiet <../commits; git branch main b%d; cd ..
git clone -q %s "file://$PWD/origin" app; cd app; %s
git checkout -q --no-track -b topic origin/b%d
git init -q -b main lib; for i in 1 2 3 4 5 6; do echo $i >lib/f; git -C lib add f; git -C lib commit -qm $i; done
git -C lib branch side; git -C lib reset -q --hard HEAD~2
git submodule -q add ./lib lib; git submodule -q absorbgitdirs; git commit -qm lib`,
		[]string{"sha1", "sha1", "sha256"}[seed%3], 30-r.random.IntN(8), []string{"", "", "", "--depth=9 --no-single-branch"}[seed%4],
		[]string{"", "rm c; git -c core.autocrlf=true checkout -q c; git config core.autocrlf input", "",
			"git checkout -q --detach; git worktree add -q ../other main; cd ../other", ""}[seed%5], 30-r.random.IntN(8))
	out, code := r.runScript(dir, "", setUp+" && echo && pwd")
	if code != 0 {
		t.Fatal(out)
	}
	r.top = strings.TrimSpace(out[strings.LastIndex(out, "\n/"):])
	return r
}

// describeCommits returns input for git fast-import that creates count commits, with merges and
// tags.
func (r *randomRepository) describeCommits(count int) string {
	var text strings.Builder
	addFile := func(name, content string) {
		fmt.Fprintf(&text, "M 644 inline %s\ndata %d\n%s\n", name, len(content), content)
	}
	for i := 1; i <= count; i++ {
		fmt.Fprintf(&text, "commit refs/heads/b%d\nmark :%[1]d\ncommitter a <a@localhost> %d +0000\ndata 0\n", i, 1e9+int64(i)*60)
		if i == 1 {
			addFile(".gitignore", "*.o\n")
			addFile(".gitattributes", "[attr]dos text eol=crlf\n*.bat dos\n\"an id\" ident\n")
			for _, name := range []string{"a", "c", "d/b", "d/e/f", "run.bat", "an id"} {
				addFile(name, "$Id$\n")
			}
			if r.isLarge {
				noise := make([]byte, 9<<20)
				_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
				addFile("large", string(noise))
			}
			continue
		}
		first := max(1, i-1-r.random.IntN(3))
		fmt.Fprintf(&text, "from :%d\n", first)
		if second := i - 1 - r.random.IntN(8); r.random.IntN(4) == 0 && second > 0 && second != first {
			fmt.Fprintf(&text, "merge :%d\n", second)
		}
		text.WriteString("D large\n")
		addFile(r.pick([]string{"a", "c", "d/b", "d/e/f", "run.bat", fmt.Sprint("f", i)}), fmt.Sprintln(i))
		switch name := fmt.Sprintf(r.pick([]string{"v%d", "v%d-rc", "api/%d"}), i); r.random.IntN(6) {
		case 0:
			fmt.Fprintf(&text, "tag %s\nfrom :%d\ntagger a <a@localhost> 1 +0000\ndata 0\n", name, i)
		case 1:
			fmt.Fprintf(&text, "reset refs/tags/%s\nfrom :%d\n", name, i)
		}
	}
	return text.String()
}

func (r *randomRepository) pick(from []string) string { return from[r.random.IntN(len(from))] }

func (r *randomRepository) must(err error) {
	if err != nil {
		r.t.Helper()
		r.failf("%v", err)
	}
}

func (r *randomRepository) failf(format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(r.steps, "\n"))
}

// runScript returns all output of a script, and its exit code. It looks for programs in gitDir first, unless that is "".
func (r *randomRepository) runScript(dir, gitDir, script string) (string, int) {
	shell := exec.Command("sh", "-c", script)
	shell.Dir = dir
	shell.Env = append(shell.Environ(), "PATH="+strings.TrimPrefix(gitDir+":", ":")+os.Getenv("PATH"))
	out, _ := shell.CombinedOutput() // the exit code is returned instead
	return string(out), shell.ProcessState.ExitCode()
}

func (r *randomRepository) playStep(step string) {
	r.steps = append(r.steps, step)
	r.runScript(r.top, "", fmt.Sprintf("N=%d; %s; git update-index -q --refresh", len(r.steps), step))
}

// runJob runs a script in the workspace, and reports whether changes would come back.
func (r *randomRepository) runJob(script string) (out string, code int, hasChanges bool) {
	ctx := r.t.Context()
	r.commands++
	result, err := upload.Send(ctx, r.store, upload.Options{Dir: r.top, WithGit: true, EmptyDirs: true})
	r.must(err)
	sent, err := r.store.openLayers(ctx, result.Layers)
	r.must(err)
	request := &pb.Workspace{Command: r.commands}
	_, err = r.workspace.Begin(ctx, sent, request)
	r.must(err)
	out, code = r.runScript(r.workspace.Checkout(), *jobsGit, script)
	scratch, err := os.Create(filepath.Join(r.workspace.Dir, "changes"))
	r.must(err)
	defer scratch.Close()
	packed, err := r.workspace.End(ctx, r.commands, request, scratch)
	r.must(err)
	return out, code, packed != nil
}

func (r *randomRepository) compareAnswers() {
	const separator = "=====\n"
	questions := strings.Split(gitQuestions, "\n")
	script := "exec 2>/dev/null\n"
	for _, question := range questions {
		script += fmt.Sprintf("git %s; echo $?; printf '%s'\n", question, separator)
	}
	theirs, _, _ := r.runJob(script)
	ours, _ := r.runScript(r.top, *jobsGit, script)
	got, want := strings.Split(theirs, separator), strings.Split(ours, separator)
	for i, question := range questions {
		if got[i] != want[i] {
			r.failf("git %s says\n%swant\n%s", question, got[i], want[i])
		}
	}
}

// compareAction runs git in a job, and in a copy of the user's repository.
func (r *randomRepository) compareAction(action string, mayFail bool) {
	script := "git " + action + `; echo "exit code $?"; rm -rf ../clone; find . -name .git -prune -o -type f -exec cksum {} + | grep -v 'x\.o$' | sort`
	got, _, hasChanges := r.runJob(script)
	all := filepath.Dir(r.top)
	saved := all + "-saved"
	want, _ := r.runScript(r.top, *jobsGit,
		fmt.Sprintf("cp -a %s %s; %s; cd /; rm -rf %[1]s; mv %[2]s %[1]s; git -C %[4]s update-index -q --refresh >&-",
			all, saved, script, r.top))
	_, gotFiles, _ := strings.Cut(got, "exit code ")
	_, wantFiles, _ := strings.Cut(want, "exit code ")
	hasSaidSo := strings.Contains(got, "weir: git needs") && !strings.HasPrefix(gotFiles, "0")
	if gotFiles != wantFiles && !(mayFail && hasSaidSo && !hasChanges) {
		r.failf("git %s (changes come back: %v) gives\n%swant\n%s", action, hasChanges, got, want)
	}
}
