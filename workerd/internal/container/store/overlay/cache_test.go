//go:build linux && !quick

package overlay_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/store/storetest"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

// cacheFixture is a store with the cache "c".
type cacheFixture struct {
	*testing.T
	store *overlay.Store
}

func openCacheFixture(t *testing.T, root string) cacheFixture {
	t.Helper()
	testenv.NeedRoot(t)
	s, err := overlay.Open(root)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, s.Close()) })
	return cacheFixture{t, s}
}

func (f cacheFixture) runStep(do func(dir string)) {
	f.Helper()
	d, err := f.store.Cache("", "c", spec.User{})
	testenv.Must(f, err)
	defer func() { testenv.Must(f, d.Commit()) }()
	do(d.Dir())
}

func (f cacheFixture) runScript(script string) {
	f.Helper()
	f.runStep(func(dir string) {
		shell := exec.Command("sh", "-ec", script)
		shell.Dir = dir
		if out, err := shell.CombinedOutput(); err != nil {
			f.Errorf("%s: %v: %s", script, err, out)
		}
	})
}

func (f cacheFixture) addFiles(names ...string) {
	f.Helper()
	f.runStep(func(dir string) {
		for _, name := range names {
			testenv.Must(f, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
		}
	})
}

func (f cacheFixture) listFiles() (files storetest.Listing) {
	f.Helper()
	f.runStep(func(dir string) { files = storetest.List(f, dir) })
	return files
}

func (f cacheFixture) listLayers() []string {
	f.Helper()
	layers, err := filepath.Glob(f.store.Root() + "/caches/*/[0-9]*")
	testenv.Must(f, err)
	return layers
}

// checkCompactionKeepsFiles commits enough steps to merge the upper layers.
func (f cacheFixture) checkCompactionKeepsFiles() {
	f.Helper()
	want := f.listFiles()
	for range 9 {
		f.addFiles("temporary")
		f.runScript("rm temporary")
	}
	if difference := f.listFiles().DescribeDifference(want); difference != "" {
		f.Error(difference)
	}
	if layers := f.listLayers(); len(layers) > 16 {
		f.Errorf("the cache has %d layers", len(layers))
	}
}

func TestUnchangedCacheGetsNoLayer(t *testing.T) {
	f := openCacheFixture(t, t.TempDir())
	f.runScript("mkdir d; echo 1 >d/f")
	for _, script := range []string{"cat d/f", ": >>d/f", "touch d/t; rm d/t", "chown -R 0 .", "mv d e; mv e d"} {
		f.runScript(script)
		if layers := f.listLayers(); len(layers) != 1 {
			t.Fatalf("after %q the layers are %v", script, layers)
		}
	}
}

func TestSmallStepsLeaveLargeLayerAlone(t *testing.T) {
	f := openCacheFixture(t, t.TempDir())
	f.runScript("mkdir -p many a/b/c d e; touch a/b/c/1 a/b/2 d/3 e/4 f g; cd many; seq 1000 | xargs touch")
	large := f.listLayers()[0]
	for _, script := range []string{"mv a z", "mv z/b/c d/", "rm -r e; mkdir e", "rm f many/1", "mkdir a f; mv z/b a/", "rm g; mv d g; touch d"} {
		f.runScript(script)
	}
	f.checkCompactionKeepsFiles()
	if !slices.Contains(f.listLayers(), large) {
		t.Error("the large layer was merged")
	}
}

// The disk has no room for a second copy of the cache.
func TestCompactionOnSmallDisk(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Disk(t, 4<<20, func(t *testing.T, dir string) {
		f := openCacheFixture(t, dir)
		f.runScript("head -c 3000000 /dev/urandom >large")
		want := f.listFiles()
		f.runStep(func(mounted string) {
			for i := range 40 {
				f.addFiles(strconv.Itoa(i))
			}
			if storetest.List(t, mounted).DescribeDifference(want) != "" {
				t.Error("the files of a running step have changed")
			}
		})
		f.checkCompactionKeepsFiles()
	})
}

// On tmpfs, hard links count as inodes, so this disk has no room for a merged layer.
func TestFailedCompactionFailsNoStep(t *testing.T) {
	testenv.NeedRoot(t)
	disktest.Inodes(t, 1500, func(t *testing.T, dir string) {
		f := openCacheFixture(t, dir)
		for i := range 20 {
			f.runScript(fmt.Sprintf("seq -f %d-%%g 50 | xargs touch", i))
		}
		if files, layers := len(f.listFiles())-1, len(f.listLayers()); files != 1000 || layers != 20 {
			t.Errorf("%d files in %d layers, want 1000 in 20", files, layers)
		}
	})
}

// Release 0.9.0 has written this cache, with deleted files, and with renamed and replaced directories.
// The directory "want" is a copy that its last step made.
func TestCacheOfRelease090(t *testing.T) {
	testenv.NeedRoot(t)
	root := t.TempDir()
	unpack := exec.Command("tar", "--xattrs", "--xattrs-include=*", "-xzf", "testdata/cache-0.9.0.tar.gz", "-C", root)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f := openCacheFixture(t, root)
	if difference := f.listFiles().DescribeDifference(storetest.List(t, root+"/want")); difference != "" {
		t.Error(difference)
	}
	f.checkCompactionKeepsFiles()
}

// killedStoreEnv names a store to which the test binary commits until it is killed.
const killedStoreEnv = "WEIR_TEST_KILLED_STORE"

// A process that is killed during commits and compactions loses no finished step, and leaves no half step.
func TestKillDuringCommits(t *testing.T) {
	if root := os.Getenv(killedStoreEnv); root != "" {
		commitUntilKilled(openCacheFixture(t, root))
	}
	testenv.NeedRoot(t)
	root := t.TempDir()
	var finished []string
	for steps := 5; steps < 15; steps++ {
		finished = append(finished, killAfterSteps(t, root, steps)...)
	}
	files := openCacheFixture(t, root).listFiles()
	for _, step := range finished {
		if files["/"+step+".a"] == "" {
			t.Errorf("step %s is lost", step)
		}
	}
	for path := range files {
		if step := strings.TrimSuffix(path, filepath.Ext(path)); files[step+".a"] != files[step+".b"] {
			t.Errorf("only half of step %s was kept", step)
		}
	}
}

func commitUntilKilled(f cacheFixture) {
	var running sync.WaitGroup
	for build := range 4 {
		running.Go(func() {
			for i := 0; ; i++ {
				step := fmt.Sprintf("%d-%d-%d", os.Getpid(), build, i)
				f.addFiles(step+".a", step+".b")
				fmt.Println(step)
			}
		})
	}
	running.Wait()
	f.FailNow()
}

func killAfterSteps(t *testing.T, root string, steps int) (finished []string) {
	t.Helper()
	worker := exec.Command(os.Args[0], "-test.run=^TestKillDuringCommits$")
	worker.Env = append(os.Environ(), killedStoreEnv+"="+root)
	worker.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := worker.StdoutPipe()
	testenv.Must(t, err)
	testenv.Must(t, worker.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		finished = append(finished, lines.Text())
		if len(finished) == steps {
			testenv.Must(t, worker.Process.Kill())
		}
	}
	if err := worker.Wait(); worker.ProcessState.Exited() {
		t.Fatalf("the process ended by itself: %v: %q", err, finished)
	}
	return finished
}
