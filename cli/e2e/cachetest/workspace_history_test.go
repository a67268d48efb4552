//go:build linux

package cachetest

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// TestWorkspaceHistory compares weir exec with the same commands in a local directory.
func TestWorkspaceHistory(t *testing.T) {
	testenv.Slow(t, "builds with several tools")
	for name, c := range map[string]struct {
		tool  tool
		steps int
	}{"make": {makeTool, 60}, "ninja": {ninjaTool, 15}, "cmake": {cmakeTool, 10}, "cargo": {cargoTool, 10}} {
		t.Run(name, func(t *testing.T) {
			if name != "make" {
				testenv.ReleaseOnly(t)
			}
			t.Parallel()
			c.tool.needPrograms(t)
			d := newDesk(t, setting{tool: c.tool})
			for range cmp.Or(*jobCount, c.steps) {
				d.playStep()
			}
			t.Logf("compared %d results, and the units of %d", d.results, d.unitCounts)
			if d.unitCounts == 0 {
				t.Error("no command has found its workspace")
			}
		})
	}
}

// desk holds two copies of a working tree. Commands run through weir exec in remote, and locally in
// twin.
type desk struct {
	*cluster
	random       *rand.Rand
	remote, twin workingTree
	revision     revision
	branches     []revision // each git branch is named after its index here
	// isInStep means that the workspace on the worker has the same build outputs as the local twin.
	isInStep            bool
	steps               []string
	results, unitCounts int
}

func newDesk(t *testing.T, s setting) *desk {
	d := &desk{cluster: startCluster(t, s), random: rand.New(rand.NewPCG(*seed, 0)), revision: firstRevision}
	d.remote.dir, d.twin.dir = d.Path("desk"), d.Path("twin")
	for _, tree := range d.listTrees() {
		testenv.Must(t, os.Mkdir(tree.dir, 0o755))
	}
	d.runInBoth(`git init -q && printf '/build/*\n!/build/notes.txt\n/result\n' >.gitignore`)
	d.runInBoth(makeOldFiles)
	d.mustRun(d.localCommand(&d.twin, "mkdir -p .git/info && echo /absolute >>.git/info/exclude"))
	d.setRevision(firstRevision)
	d.commitBranch()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("seed %d:\n%s", *seed, strings.Join(d.steps, "\n"))
		}
	})
	return d
}

func (d *desk) listTrees() []*workingTree { return []*workingTree{&d.remote, &d.twin} }

func (d *desk) noteStep(format string, args ...any) {
	d.steps = append(d.steps, fmt.Sprintf(format, args...))
}

func (d *desk) localCommand(tree *workingTree, script string) *exec.Cmd {
	cmd := exec.CommandContext(d.t.Context(), "sh", "-c", script)
	cmd.Dir, cmd.Env = tree.dir, append([]string{"PATH=" + systemPath, "HOME=" + d.Path("twin-home")}, weirtest.GitEnv...)
	return cmd
}

func (d *desk) remoteCommand(script string, flags ...string) *exec.Cmd {
	cmd := d.clientCommand(slices.Concat([]string{"exec", "--env", "PATH=" + systemPath}, flags, []string{"--", "sh", "-c", script})...)
	cmd.Dir = d.remote.dir
	return cmd
}

func (d *desk) runInBoth(script string) {
	d.noteStep("%s", script)
	for _, tree := range d.listTrees() {
		d.mustRun(d.localCommand(tree, script))
	}
}

func (d *desk) setRevision(r revision) {
	d.noteStep("edit: %v", r)
	for _, tree := range d.listTrees() {
		tree.updateFiles(d.t, r.listFiles(d.tool))
	}
	d.revision = r
}

func (d *desk) commitBranch() {
	d.runInBoth(fmt.Sprintf("git checkout -q -b b%d && git add -A && git commit -q --allow-empty -m next", len(d.branches)))
	d.branches = append(d.branches, d.revision)
}

func (d *desk) switchBranch(n int) {
	d.runInBoth(fmt.Sprintf("git checkout -q -f b%d && git clean -q -f -d", n))
	d.revision = d.branches[n]
	for _, tree := range d.listTrees() {
		tree.files = d.revision.listFiles(d.tool)
	}
}

func (d *desk) playStep() {
	const build = "sh build.sh"
	digit := 1 + d.random.IntN(3)
	switch n := d.random.IntN(28); {
	case n < 7:
		d.setRevision(d.revision.withEdit(d.random))
	case n < 8:
		next := d.revision
		next.broken = !next.broken
		d.setRevision(next)
	case n < 9:
		d.runInBoth("touch " + []string{"src/common.txt", "src/table.txt", "src/input.txt"}[digit-1])
	case n < 11:
		d.commitBranch()
	case n < 13:
		d.switchBranch(d.random.IntN(len(d.branches)))
	case n < 14 && d.tool.isMake: // make then writes a tracked file
		d.runInBoth(fmt.Sprintf("echo %d >src/common.def", digit))
	case n < 16: // change source files, as a formatter or a code generator would
		d.compareCommand(fmt.Sprintf("echo %d >src/input.txt; rm -rf made; mkdir -p made/%[1]d; echo >made/%[1]d/file", digit))
	case n < 17:
		d.interruptCommand(fmt.Sprintf("[ %d = 1 ] || { echo %d >src/input.txt; echo >lost; }; %s", digit, 6+digit, build), func() {})
	case n < 18:
		d.interruptCommand("true", func() { d.compareCommand(build) })
	case n < 19:
		d.noteStep("kill a worker")
		victim := d.random.IntN(len(d.workers))
		d.workers[victim].Kill()
		testenv.Must(d.t, os.RemoveAll(d.workers[victim].ownDir))
		d.startWorker(victim, false)
	case n < 22:
		d.runInBoth(d.pickTreeStep())
	case n < 25:
		d.compareCommand(d.pickTreeStep())
	// weir does not copy this absolute symlink back to the user's tree, so the comparison with the
	// twin must ignore it.
	case n < 27:
		d.compareCommand(fmt.Sprintf("ln -sfn $PWD/build/%d absolute", digit))
	}
	d.compareCommand(build)
}

// treeSteps change the shape of the tree. The build reads none of these files, so it must compile nothing for them.
var treeSteps = []string{
	"if [ -e LICENSE ]; then mv LICENSE COPYING; else mv COPYING LICENSE; fi",
	"if [ -d api ]; then rm -rf protocol; mv api protocol; else mv protocol api; fi",
	"if [ -d shape ]; then rm -r shape; echo >shape; else rm -f shape; mkdir shape; echo >shape/file; fi",
	"if [ -L shape ]; then rm shape; else rm -rf shape; ln -s src shape; fi",
	"if [ -x tool ]; then chmod -x tool; else chmod +x tool; fi",
	"if [ -e notes/.gitignore ]; then rm notes/.gitignore; else echo '*.log' >notes/.gitignore; fi",
}

const makeOldFiles = `mkdir api notes && for f in LICENSE api/schema tool notes/first; do echo $f >$f; touch -d 2020-01-01 $f; done`

func (d *desk) pickTreeStep() string { return treeSteps[d.random.IntN(len(treeSteps))] }

// interruptCommand runs a script remotely, then calls meanwhile, and then presses Ctrl-C.
func (d *desk) interruptCommand(script string, meanwhile func()) {
	d.noteStep("until Ctrl-C: %s", script)
	cmd := d.remoteCommand("{ " + script + "; } >/dev/null 2>&1; echo waiting; exec sleep 600")
	output, err := cmd.StdoutPipe()
	testenv.Must(d.t, cmp.Or(err, cmd.Start()))
	if line, err := bufio.NewReader(output).ReadString('\n'); line != "waiting\n" {
		d.t.Fatalf("the command has printed %q: %v", line, err)
	}
	meanwhile()
	testenv.Must(d.t, cmd.Process.Signal(syscall.SIGINT))
	_, _ = io.Copy(io.Discard, output)
	if cmd.Wait() == nil {
		d.t.Fatal("an interrupted command has succeeded")
	}
	d.isInStep = false
}

var (
	printedResult = regexp.MustCompile(`(?m)^result: .*`)
	// coldLine matches the messages in which weir warns that a command will rebuild more than it
	// would locally.
	coldLine = regexp.MustCompile(`empty workspace|count as changed`)
)

// compareCommand runs a script through weir exec and locally. Both runs must have the same result
// and leave the same files.
func (d *desk) compareCommand(script string) {
	d.t.Helper()
	d.noteStep("run: %s", script)
	const report = "; code=$?; git status --short --untracked-files=all | sed '/absolute/d; s/^/status:/'; exit $code"
	local, remote := d.localCommand(&d.twin, script+report), d.remoteCommand(script+report)
	want, _ := local.CombinedOutput() // the exit codes are compared
	got, _ := remote.CombinedOutput()
	summary := func(cmd *exec.Cmd, output []byte) string {
		return fmt.Sprintf("exit code %d, %s, %q", cmd.ProcessState.ExitCode(), printedResult.Find(output),
			regexp.MustCompile(`(?m)^status:.*`).FindAll(output, -1))
	}
	d.results++
	if summary(remote, got) != summary(local, want) {
		d.t.Fatalf("remotely:\n%s\n%s\nlocally:\n%s\n%s", summary(remote, got), got, summary(local, want), want)
	}
	if ours, theirs := d.readSources(&d.remote), d.readSources(&d.twin); !maps.Equal(ours, theirs) {
		d.t.Fatalf("the working tree has %q\nits twin has %q\n%s", ours, theirs, got)
	}
	d.isInStep = d.isInStep && !coldLine.Match(got)
	if d.isInStep {
		d.unitCounts++
		if !slices.Equal(d.tool.findCompiledUnits(string(got)), d.tool.findCompiledUnits(string(want))) {
			d.t.Fatalf("other units were compiled remotely:\n%s\nthan locally:\n%s", got, want)
		}
	}
	d.isInStep = d.isInStep || printedResult.Match(got)
}

// readSources returns the files that git tracks or would add.
func (d *desk) readSources(tree *workingTree) files {
	all := files{}
	for name := range strings.FieldsSeq(d.mustRun(d.localCommand(tree, "git ls-files --cached --others --exclude-standard"))) {
		if text, err := os.ReadFile(filepath.Join(tree.dir, name)); err == nil {
			all[name] = string(text)
		}
	}
	return all
}

func TestWorkspaceInAContainer(t *testing.T) {
	testenv.NeedRoot(t)
	d := newDesk(t, setting{tool: makeTool, registry: serveImages(t)})
	run := func(image, script string) string {
		return d.mustRun(d.remoteCommand(script, "--image", d.registry+"/"+image, "--cache", "/opt/kept"))
	}
	run("red", "sh build.sh && echo 1 | tee ~/file >/opt/kept/file")
	d.setRevision(revision{units: [...]int{1, 2, 1, 1}, common: 1, table: 1, notes: 1})
	output := run("red", "sh build.sh && cat ~/file /opt/kept/file && echo 2 >made")
	if units := d.tool.findCompiledUnits(output); !slices.Equal(units, []string{"b"}) || !strings.HasSuffix(output, "\n1\n1") {
		t.Errorf("the second command has printed:\n%s", output)
	}
	if output := run("blue", "cat made; ls ~ /opt/kept build | grep -c -e file -e app; true"); output != "2\n0" {
		t.Errorf("with another image, the command has printed:\n%s", output)
	}
}
