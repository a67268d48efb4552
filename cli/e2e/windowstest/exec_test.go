//go:build linux && !quick

package windowstest

import (
	"os"
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

// binaryInput contains bytes that Windows tends to translate: line endings, Ctrl-Z and invalid
// UTF-8.
var binaryInput = strings.Repeat("a\r\nb\n\x1a\x00\xff", 50_000)

// desk is a working tree from which weir exec runs.
type desk struct {
	*world
	tree, pool string
	command    func(args ...string) *exec.Cmd
}

func (w *world) newDesk(pool string, command func(...string) *exec.Cmd) *desk {
	d := &desk{w, "desk-" + path.Base(w.Name()), pool, command}
	d.write(d.tree+"/.gitignore", "ignored\n")
	d.write(d.tree+"/src/a.txt", "one\n")
	d.write(d.tree+"/src/b.txt", "b\n")
	d.write(d.tree+"/run.sh", "echo ran\n")
	d.Must(os.Chmod(d.Path(d.tree+"/run.sh"), 0o755))
	d.git("init", d.Path(d.tree))
	for _, args := range []string{"add .", "commit -m first", "tag -m v1 v1"} {
		d.git(append([]string{"-C", d.Path(d.tree)}, strings.Fields(args)...)...)
	}
	return d
}

// runExec runs weir exec in the tree's directory src. The standard streams are files, because
// Wine's processes would keep pipes open.
func (d *desk) runExec(input string, args ...string) weirtest.Result {
	d.Helper()
	d.write("stdin", input)
	var streams [3]*os.File
	for i, name := range []string{"stdin", "stdout", "stderr"} {
		f, err := os.OpenFile(d.Path(name), os.O_RDWR|os.O_CREATE, 0o600)
		d.Must(err)
		defer os.Remove(f.Name())
		defer f.Close()
		streams[i] = f
	}
	cmd := d.command(append([]string{"exec"}, args...)...)
	cmd.Env = append(cmd.Environ(), "WEIR_POOL="+d.pool, "WEIR_CAPABILITY="+strings.TrimSpace(d.read("ci.cap")))
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = d.Path(d.tree+"/src"), streams[0], streams[1], streams[2]
	d.Must(cmd.Start())
	defer time.AfterFunc(2*time.Minute, func() { cmd.Process.Kill() }).Stop()
	_ = cmd.Wait()
	return weirtest.Result{Code: cmd.ProcessState.ExitCode(), Out: d.read("stdout"), Err: d.read("stderr")}
}

func (w *world) read(name string) string {
	w.Helper()
	text, err := os.ReadFile(w.Path(name))
	w.Must(err)
	return string(text)
}

// checkOutput runs a command that must succeed, print want, and leave standard error empty.
func (d *desk) checkOutput(want string, command ...string) {
	d.Helper()
	if got := d.runExec("", append([]string{"--"}, command...)...); got != (weirtest.Result{Out: want}) {
		d.Errorf("%q: %+v, want the output %q", command, got, want)
	}
}

// checkCopy runs a command that copies its input, writes "oops" to its errors, and exits with 3.
func (d *desk) checkCopy(command ...string) {
	d.Helper()
	if got := d.runExec(binaryInput, append([]string{"--"}, command...)...); got != (weirtest.Result{Code: 3, Out: binaryInput, Err: "oops"}) {
		d.Errorf("exit code %d, %d of %d bytes, errors %q", got.Code, len(got.Out), len(binaryInput), got.Err)
	}
}

// checkChanges runs a command that writes "new" into a.txt and ignored, and removes b.txt.
func (d *desk) checkChanges(command ...string) {
	d.Helper()
	got := d.runExec("", append([]string{"--"}, command...)...)
	d.checkContains(got.Err, "a.txt", "b.txt")
	names, err := os.ReadDir(d.Path(d.tree + "/src"))
	if text := d.read(d.tree + "/src/a.txt"); got.Code != 0 || err != nil || len(names) != 1 || !strings.HasPrefix(text, "new") {
		d.Errorf("%+v; the tree has %v, and a.txt is %q", got, names, text)
	}
}

func testExecOnWindows(w *world) {
	d := w.newDesk("win", w.linuxCommand)
	d.checkChanges("cmd", "/c", "echo new>a.txt& echo new>ignored& del b.txt")
	d.write(d.tree+"/src/a.txt", "two\n")
	d.checkOutput("two\n", "cmd", "/c", "type a.txt")
	d.checkOutput("new\r\n", "cmd", "/c", "type ignored")
	d.checkOutput("v1-dirty\n", "git", "describe", "--dirty")
	d.checkOutput(" M src/a.txt\n D src/b.txt\n", "git", "status", "--porcelain")
	d.checkCopy(w.step(), "copy", "oops")
	d.runExec("", "--", "cmd", "/c", `echo again>>..\run.sh`)
	if info, err := os.Stat(d.Path(d.tree + "/run.sh")); err != nil || info.Mode()&0o100 == 0 || !strings.Contains(d.read(d.tree+"/run.sh"), "again") {
		d.Errorf("a changed script has come back as %v: %v", info, err)
	}
}

func testExecFromWindows(w *world) {
	w.startLinuxWorker("l2")
	d := w.newDesk("linux", w.windowsCommand)
	d.git("-C", d.Path(d.tree), "config", "core.fileMode", "false") // as git for Windows does
	d.checkChanges("sh", "-c", "echo new | tee a.txt >ignored; rm b.txt")
	d.write(d.tree+"/src/a.txt", "two\n")
	d.checkOutput("two\nnew\nran\n", "sh", "-c", "cat a.txt ignored; ../run.sh")
	d.checkOutput("v1-dirty\n", "git", "describe", "--dirty")
	d.checkOutput(" M src/a.txt\n D src/b.txt\n", "git", "status", "--porcelain")
	d.checkCopy("sh", "-c", "cat; printf oops >&2; exit 3")
}

func testSecondProcess(w *world) {
	d, id := w.newDesk("win", w.linuxCommand), w.submitGated("visited", "--allow-shell")
	if got := d.runExec(binaryInput, "--job", id, "--", w.step(), "copy", "oops"); got != (weirtest.Result{Code: 3, Out: binaryInput, Err: "oops"}) {
		d.Errorf("exit code %d, %d of %d bytes, errors %q", got.Code, len(got.Out), len(binaryInput), got.Err)
	}
	w.write("visited", "")
	w.await(id, succeeded)
}
