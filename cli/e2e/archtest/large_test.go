//go:build linux && !quick

package archtest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

var runs386 = flag.Bool("386", false, "build weir for 386, and test it")

// largeOffset does not fit into 32 bits.
const largeOffset int64 = 4<<30 + 12345

// The script makeFiles writes a sparse file with text at largeOffset, and a small file that follows
// it in an archive. showFiles then prints shownFiles.
var (
	makeFiles  = fmt.Sprintf("mkdir -p d; truncate -s %d d/large; echo end >>d/large; echo next >d/small", largeOffset)
	showFiles  = "stat -c %s d/large; tail -c 4 d/large; cat d/small"
	shownFiles = fmt.Sprintf("%d\nend\nnext\n", largeOffset+4)
)

func start386Pool(t *testing.T, workerFlags ...string) pool {
	if !*runs386 {
		t.Skip("it compiles weir once more, and writes many gigabytes: make test-386")
	}
	program := filepath.Join(weirtest.PublicDir(t), "weir")
	testenv.Must(t, weirtest.Build(program, weirtest.BuildOptions{Env: []string{"GOARCH=386"}}))
	return startPool(t, program, workerFlags...)
}

// runLocally runs a script in a directory below the cluster's, and returns its output.
func (p pool) runLocally(dir, script string) string {
	p.Must(os.MkdirAll(p.Path(dir), 0o755))
	shell := exec.Command("sh", "-ec", script)
	shell.Dir = p.Path(dir)
	return weirtest.MustRun(p, shell)
}

func Test386NodeRefusesToStart(t *testing.T) {
	start386Pool(t).checkCommand(2, "a node needs a 64-bit weir", "server", "--data-dir", "data")
}

func Test386LargeUploadAndArtifact(t *testing.T) {
	p := start386Pool(t)
	p.runLocally("source", makeFiles)
	p.checkJob(0, shownFiles, "--upload source --artifact d --download all", showFiles)
	p.runLocally(".", "diff -r source/d all/d")
	p.checkCommand(0, "", "job", "download", "1", "part", "d/small")
	p.runLocally(".", "cmp source/d/small part/d/small")
}

func Test386LargeCache(t *testing.T) {
	p := start386Pool(t)
	p.checkJob(0, "", "--cache d --cache-hint large", makeFiles)
	p.checkJob(0, shownFiles, "--cache d --cache-hint large", showFiles)
}

func Test386LargeLog(t *testing.T) {
	p := start386Pool(t, "--spool-limit", "6GiB")
	script := fmt.Sprintf(`yes "$(printf %%4000s)" | head -c %d; echo the end`, largeOffset)
	p.checkJob(0, "", "--detach --log-limit 5GiB", script)
	p.checkCommand(0, "", "job", "wait", "1")
	const head, tail = "Building on w\n", "the end\nJob succeeded\n"
	for _, from := range []int64{int64(len(head)) + largeOffset, -int64(len(tail))} {
		if got := p.RunAsAdmin("logs", "--from", fmt.Sprint(from), "1"); got != tail {
			t.Errorf("the log from byte %d is %.50q", from, got)
		}
	}
}

// The image and runc are for amd64, unlike the worker.
func Test386LargeLayerAndMemoryLimit(t *testing.T) {
	testenv.NeedRoot(t)
	p := start386Pool(t, "--allow-obuilder", "--allow-sandbox", "--isolate", "--memory", "8GiB")
	image := enginetest.ServeBusybox(t) + "/library/busybox"
	spec := fmt.Sprintf(`((build first ((from %[1]s) (shell /bin/sh -ec) (run (shell %[2]q))))
		(from %[1]s) (shell /bin/sh -ec) (copy (from (build first)) (src /d) (dst /d)) (run (shell %[3]q)))`, image, makeFiles, showFiles)
	p.Must(os.WriteFile(p.Path("spec"), []byte(spec), 0o600))
	p.checkJob(0, shownFiles, "--obuilder spec", "")
	// Cut to 32 bits, this limit would be 16 MiB.
	p.checkJob(0, "1+0 records out", "--memory 4112MiB --image "+image, "dd if=/dev/zero bs=64M count=1 | wc -c")
}
