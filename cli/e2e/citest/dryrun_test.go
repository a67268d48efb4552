//go:build linux

package citest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// deskScript makes a working tree with every kind of file that an upload sends or withholds.
const deskScript = `commit() { git add -A; git commit -qm "$1"; }
git init -qb main origin; cd origin; git config uploadpack.allowFilter true; git config uploadpack.allowAnySHA1InWant true
printf '.env\nbuild\n' >.gitignore; for i in 1 2 3; do echo $i >main.c; commit $i; git tag v$i; done; git branch other v1
cd ..; git clone -q $FILTER file://$PWD/origin app; cd app
echo hush >key; commit added; rm key; commit removed; echo 4 >main.c; commit 4; git branch private
git init -q lib; (cd lib; echo 1 >lib.c; commit 1)
mkdir build; echo local >.env; echo 1 >build/a; echo 1 >build/b; echo 1 >'my notes'; echo held >held; ln -s main.c link
printf 'held\0' >.git/weir-unignored`

// describeCheckout prints what describePlan returns.
const describeCheckout = `find . -name .git -prune -o -type f -printf 'sees %P %s\n' -o -type l -printf 'sees %P %l\n'
for dir in . lib; do if test -d $dir/.git; then
	git -C $dir for-each-ref --format="sees $dir %(refname)"
	echo sees $dir $(git -C $dir rev-parse HEAD) $(git -C $dir rev-list --all --count)
fi; done`

func describePlan(plan *pb.UploadPlan) (lines []string) {
	for _, f := range plan.Files {
		lines = append(lines, fmt.Sprintln("sees", f.Name, cmp.Or(f.Link, fmt.Sprint(f.Bytes))))
	}
	for _, r := range plan.Repositories {
		lines = append(lines, fmt.Sprintln("sees", r.Directory, r.Head, r.Commits))
		for _, ref := range r.Refs {
			lines = append(lines, fmt.Sprintln("sees", r.Directory, ref))
		}
	}
	slices.Sort(lines)
	return lines
}

// desk is a user's home, with the working tree app and weir's cache.
type desk struct {
	*testing.T
	cluster *meteredCluster
	home    string
}

func newDesk(t *testing.T, m *meteredCluster, filter string) desk {
	d := desk{t, m, t.TempDir()}
	d.runScript("FILTER=" + filter + "\n" + deskScript)
	return d
}

func (d desk) runScript(script string) string {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = d.home
	cmd.Env = append(cmd.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a", "EMAIL=a@localhost")
	return weirtest.MustRun(d, cmd)
}

func (d desk) newCommand(words string, args ...string) *exec.Cmd {
	cmd := d.cluster.WeirCommand(d.cluster.Path("ci.cap"), append(strings.Fields(words), args...)...)
	cmd.Dir = filepath.Join(d.home, "app")
	cmd.Env = append(cmd.Env, "XDG_CACHE_HOME="+d.home, "WEIR_POOL="+pool)
	return cmd
}

// planUpload makes a dry run, and checks that it has left no trace.
func (d desk) planUpload(flags string) *pb.UploadPlan {
	const listFiles = `find . -printf '%p %s %T@ %C@\n'`
	countJobs := func() int { return strings.Count(d.cluster.RunAsAdmin("jobs"), "\n") }
	before, stored, jobs := d.runScript(listFiles), d.cluster.measureStored(), countJobs()
	plan := &pb.UploadPlan{}
	testenv.Must(d, protojson.Unmarshal([]byte(weirtest.MustRun(d, d.newCommand("run --dry-run -o json "+flags))), plan))
	if d.cluster.measureStored() > stored || countJobs() != jobs {
		d.Errorf("a dry run with %q has sent a file or a job", flags)
	}
	for line := range strings.Lines(d.runScript(listFiles)) {
		if !strings.Contains(before, line) {
			d.Errorf("a dry run with %q has changed %s", flags, line)
		}
	}
	return plan
}

func (d desk) compareWithJob(flags string) *pb.UploadPlan {
	plan := d.planUpload(flags)
	log := weirtest.MustRun(d, d.newCommand("run "+flags+" -- sh -ec", describeCheckout))
	seen := slices.DeleteFunc(slices.Sorted(strings.Lines(log)), func(line string) bool { return !strings.HasPrefix(line, "sees ") })
	if planned := describePlan(plan); !slices.Equal(seen, planned) {
		d.Errorf("with %q, the job\n%s\nbut in the plan it\n%s", flags, seen, planned)
	}
	return plan
}

func (d desk) expectParts(text string, parts ...string) {
	d.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			d.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func TestDryRun(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	m := startMeteredCluster(t, local.Config{Nodes: 1}, 0)
	t.Run("lists what the job sees", func(t *testing.T) {
		d := newDesk(t, m, "")
		for _, flags := range []string{"", "--include .env --include build/a", "--ci github", "--include-git=false"} {
			plan := d.compareWithJob(flags)
			isWithheld := slices.ContainsFunc(plan.Withheld, func(f *pb.WithheldFile) bool { return f.Name == ".env" })
			if isWithheld == strings.Contains(flags, ".env") || !plan.LimitsChecked {
				t.Errorf("with %q, the plan is %v", flags, plan)
			}
		}
	})
	t.Run("leaves a partial clone alone", func(t *testing.T) {
		if r := newDesk(t, m, "--filter=tree:0").compareWithJob("--git-history all").Repositories[0]; !r.OlderFiles {
			t.Errorf("the plan lacks what the run fetches: %v", r)
		}
	})
	t.Run("names what an earlier run has sent", func(t *testing.T) {
		d := newDesk(t, m, "")
		d.runScript("cd app; echo leaked >.env; git add -f .env; git commit -qm leak")
		weirtest.MustRun(t, d.newCommand("run -- true"))
		d.runScript("cd app; git rm -q .env; git commit -qm mend")
		d.expectParts(fmt.Sprint(d.planUpload("").Repositories[0].EarlierFiles), "[.env]")
		d.expectParts(weirtest.MustRun(t, d.newCommand("run -- git show HEAD~:.env")), "leaked")
	})
	t.Run("fails if it cannot write the history", func(t *testing.T) {
		d := newDesk(t, m, "")
		d.runScript("cd app; head -c 3000000 /dev/urandom >large; git add large; rm large")
		cmd := d.newCommand("run --dry-run")
		cmd.Args = append([]string{"sh", "-c", `ulimit -f 2000; exec "$@"`, "sh"}, cmd.Args...)
		cmd.Path = "/bin/sh"
		if r := weirtest.Run(t, cmd); r.Code == 0 || !strings.Contains(r.Err, "TMPDIR") {
			t.Errorf("got %+v, want an error", r)
		}
	})
	t.Run("names a file that only the index has", func(t *testing.T) {
		d := newDesk(t, m, "")
		d.runScript("cd app; echo hush >key.pem; git add key.pem; rm key.pem")
		d.expectParts(fmt.Sprint(d.planUpload("").Repositories[0].StagedFiles), "key.pem")
	})
	t.Run("works without a cluster", func(t *testing.T) {
		d := newDesk(t, m, "")
		cmd := d.newCommand("run --dry-run")
		cmd.Env = append(cmd.Env, "WEIR_POOL=", "WEIR_CAPABILITY=")
		text := weirtest.MustRun(t, cmd)
		d.expectParts(text, "sent:\n       link  link\n        2 B  my notes\n\n", "6 commits", "secret):\n  key\n", "  .env\n  build\n", "\n  held\n")
		for line := range strings.SplitSeq(text, "\n") {
			if len(line) > 80 {
				t.Errorf("this line is too wide: %s", line)
			}
		}
		d.expectParts(weirtest.Run(t, d.newCommand("run --dry-run --detach")).Err, "submits no job")
	})
	t.Run("warns of secret files, as real runs do", func(t *testing.T) {
		d := newDesk(t, m, "")
		d.runScript("cp " + m.Path("ci.cap") + " app; echo hush >app/token; ln -s app/token alias")
		const flags = " --connect ci.cap --secret a:../alias --secret b:.env"
		const list = ":\n  token (it is the file of a secret)\n  ci.cap (it is a weir capability)\n"
		d.expectParts(weirtest.MustRun(t, d.newCommand("run --dry-run"+flags)), list)
		d.expectParts(weirtest.Run(t, d.newCommand("run"+flags+" -- true")).Err, list)
		for _, command := range []string{"run --dry-run", "run", "exec", "submit --upload ."} {
			said := weirtest.Run(t, d.newCommand(command+flags+" --include token --include ci.cap -- true")).Err
			d.expectParts(said, "token holds the secret a", "ci.cap holds your capability")
			if strings.Contains(said, "secret b") {
				t.Errorf("%s warns of a file that it does not send: %s", command, said)
			}
		}
	})
	t.Run("calls nothing withheld that git has", func(t *testing.T) {
		d := newDesk(t, m, "")
		d.runScript(`cd app; printf 'env\r\n' >.env; echo a >build/a; git -c core.autocrlf=true add -f .env build/a; git commit -qm leak
			git rm -q --cached .env build/a; echo unsent >build/b`)
		const secrets = " --secret a:.env --secret b:build/b"
		plan := d.planUpload(secrets)
		d.expectParts(fmt.Sprint(plan.Repositories[0].ReadableFiles, plan.SecretFiles), "[.env build/a] [.env]")
		text := weirtest.MustRun(t, d.newCommand("run --dry-run"))
		d.expectParts(text, "from .git:\n  .env\n  build/a\n", "from .git):\n  build\n")
		if strings.Count(text, ".env") != 1 {
			t.Errorf("the dry run calls .env withheld:\n%s", text)
		}
		for _, command := range []string{"run", "exec"} {
			d.expectParts(weirtest.Run(t, d.newCommand(command+secrets+" -- true")).Err, ".env holds the secret a, and the job's .git has")
		}
	})
	t.Run("applies the pool's limits", func(t *testing.T) {
		m.RunAsAdmin("pool", "set", pool, "--max-upload-files", "15")
		d := newDesk(t, m, "")
		for _, command := range []string{"run --dry-run", "run -- true"} {
			if said, err := d.newCommand(command).CombinedOutput(); err == nil || !strings.Contains(string(said), "--include-git=false") {
				t.Errorf("with a .git that does not fit, weir %s has ended with %v: %s", command, err, said)
			}
		}
		d.compareWithJob("--include-git=false")
	})
}
