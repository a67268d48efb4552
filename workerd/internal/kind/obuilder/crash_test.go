//go:build linux

package obuilder_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
)

// crashEnv is the environment variable that makes this test binary act as the engine that is
// killed. Its value is the mirror, the kind of store, the root and the step, separated by "|".
const crashEnv = "WEIR_TEST_CRASHING_ENGINE"

// TestCrashingEngine is a helper process, not a test: it builds until it is killed.
func TestCrashingEngine(t *testing.T) {
	args := strings.SplitN(os.Getenv(crashEnv), "|", 4)
	if len(args) != 4 {
		t.Skip("it is run by TestCrash")
	}
	mirror, err := fetch.ParseMirror(args[0])
	testenv.Must(t, err)
	b := &fixture{T: t, root: args[2], mirror: mirror}
	b.open(args[1])
	fmt.Println("engine opened")
	id, log := b.build(b.request(args[3]))
	t.Fatalf("the build ended: %s\n%s", id, log)
}

// When an engine is killed, its containers end too, but it leaves mounts and half a result. If its
// supervisors are killed with it, it also leaves a running container. The next engine removes all
// this, keeps the steps that were complete, and builds the rest.
func TestCrash(t *testing.T) {
	for kind := range stores {
		for death, die := range map[string]func(*exec.Cmd, net.Conn) error{"alone": killEngineOnly, "with supervisors": killEngineAndChildren} {
			t.Run(kind+" "+death, func(t *testing.T) { testCrash(newFixture(t, kind), kind, die) })
		}
	}
}

func testCrash(b *fixture, kind string, die func(engine *exec.Cmd, container net.Conn) error) {
	b.close() // only the directory is needed
	g := newGate(b.T)
	steps := `(run (cache (c (target /c))) (shell "echo kept > /c/f; echo complete"))` +
		strings.Replace(g.step("echo ended"), "(run ", "(run (cache (c (target /c))) ", 1)
	engine := exec.Command(os.Args[0], "-test.run=^TestCrashingEngine$", "-test.v")
	engine.Env = append(os.Environ(), crashEnv+"="+strings.Join([]string{"docker.io=http://" + b.mirror.Host, kind, b.root, steps}, "|"))
	engine.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := engine.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := engine.Start(); err != nil {
		b.Fatal(err)
	}
	for lines := bufio.NewScanner(out); lines.Scan() && lines.Text() != "engine opened"; {
	}
	at := g.awaitArrival()
	if err := die(engine, at); err != nil {
		b.Error(err)
	}
	b.open(kind)
	b.checkNothingLeft()
	_ = at.Close()
	if b.Count() != 2 {
		b.Errorf("%d results, want the base and the first step", b.Count())
	}
	go g.openAll()
	_, log := b.build(b.request(steps))
	if strings.Count(log, "from cache") != 2 || strings.Count(log, "ended\n---> saved") != 1 {
		b.Errorf("the log is\n%s", log)
	}
	_, log = b.build(b.request(`(run (cache (c (target /c))) (shell "cat /c/f"))`))
	if !strings.Contains(log, "\nkept\n") {
		b.Errorf("the cache was lost:\n%s", log)
	}
}

// killEngineOnly kills an engine, and waits for the end of its container.
func killEngineOnly(engine *exec.Cmd, container net.Conn) error {
	err := engine.Process.Kill()
	_ = engine.Wait()
	_ = container.SetReadDeadline(time.Now().Add(time.Minute))
	if _, e := container.Read(make([]byte, 1)); errors.Is(e, os.ErrDeadlineExceeded) {
		return errors.Join(err, errors.New("the container outlives its engine"))
	}
	return err
}

// killEngineAndChildren kills an engine and the processes that it has started.
func killEngineAndChildren(engine *exec.Cmd, container net.Conn) error {
	err := engine.Process.Signal(syscall.SIGSTOP) // stop the engine first, so that it does not see its children die
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", engine.Process.Pid))
	for _, file := range threads {
		children, _ := os.ReadFile(file)
		for child := range strings.FieldsSeq(string(children)) {
			pid, _ := strconv.Atoi(child)
			err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	err = errors.Join(err, engine.Process.Kill())
	_ = engine.Wait()
	if _, e := container.Write([]byte("x")); e != nil {
		err = errors.Join(err, fmt.Errorf("the container has not outlived them, so that nothing is tested: %w", e))
	}
	return err
}
