package supervise

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// roleVar names the environment variable that makes the test binary run one of roles, as a helper
// process.
const roleVar = "SUPERVISE_TEST_ROLE"

var roles = map[string]func(){
	"arguments": func() { fmt.Printf("%q", os.Args[1:]) },
	"copy":      func() { io.Copy(os.Stderr, os.Stdin); os.Exit(3) },
	"listen":    roleListen,
	"orphan":    func() { startListener() },
	"parent":    func() { startListener(); <-time.After(time.Hour) },
	"caller":    roleCaller,
}

func TestMain(m *testing.M) {
	Main()
	if role, ok := roles[os.Getenv(roleVar)]; ok {
		role()
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// roleListen prints an address that answers as long as this process lives.
func roleListen() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	fmt.Println(l.Addr())
	<-time.After(time.Hour)
	l.Close()
}

// startListener starts roleListen and passes its address on.
func startListener() {
	c := commandInRole("listen")
	cmd := &exec.Cmd{Path: c.Argv[0], Args: c.Argv, Env: c.Env}
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		panic(err)
	}
	line, _ := bufio.NewReader(out).ReadString('\n')
	fmt.Print(line)
}

func roleCaller() {
	r, err := New(context.Background())
	if err == nil {
		_, err = r.Run(context.Background(), commandInRole("parent"), os.Stdout)
	}
	panic(err)
}

func commandInRole(role string, args ...string) Command {
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	if runtime.GOOS == "linux" {
		// The user of TestAsNobody cannot reach the file by its path. This path works because
		// supervisors are this program too.
		self = "/proc/self/exe"
	}
	return Command{Argv: append([]string{self}, args...), Dir: RootDir(), Env: append(MachineVariables(), roleVar+"="+role, "PATH="+DefaultPath())}
}

// newRunner returns a runner in the last of this system's modes, which makes no namespaces.
func newRunner(t *testing.T) *Runner {
	modes := listModes()
	r := &Runner{Mode: modes[len(modes)-1]}
	t.Cleanup(r.Close)
	return r
}

// isListening reports whether the process that printed an address still lives.
func isListening(t *testing.T, printed string) bool {
	t.Helper()
	address, err := netip.ParseAddrPort(strings.TrimSpace(printed))
	if err != nil {
		t.Fatalf("the command printed %q", printed)
	}
	conn, err := net.Dial("tcp", address.String())
	if err == nil {
		conn.Close()
	}
	return err == nil
}

var awkwardArguments = []string{"", "a b", `"`, `a\`, `a b\`, `\"`, "%PATH%", "a&b|c>d", "^", "!x!", "é日本"}

func TestArgumentsArriveUnchanged(t *testing.T) {
	if _, out := run(t, newRunner(t), commandInRole("arguments", awkwardArguments...)); out != fmt.Sprintf("%q", awkwardArguments) {
		t.Errorf("got %s", out)
	}
}

func TestInputComesFromAPipe(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	write.WriteString("one\r\ntwo\x1a\n")
	write.Close()
	c := commandInRole("copy")
	c.Stdin = read
	if exit, out := run(t, newRunner(t), c); exit != (Exit{Code: 3}) || out != "one\r\ntwo\x1a\n" {
		t.Errorf("got %v, %q", exit, out)
	}
}

func TestOrphanEndsWithItsCommand(t *testing.T) {
	if exit, out := run(t, newRunner(t), commandInRole("orphan")); !exit.Ok() || isListening(t, out) {
		t.Errorf("got %v, or the orphan lives", exit)
	}
}

func TestChildEndsWhenItsCommandIsStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var out bytes.Buffer
	exit, err := newRunner(t).Run(ctx, commandInRole("parent"), io.MultiWriter(&out, &onFirstWrite{do: cancel}))
	if err != nil || !exit.Stopped || exit.Ok() || isListening(t, out.String()) {
		t.Errorf("got %v, %v, or the child lives", exit, err)
	}
}

func TestChildEndsWhenTheCallerIsKilled(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	c := commandInRole("caller")
	caller := &exec.Cmd{Path: c.Argv[0], Args: c.Argv, Env: c.Env}
	out, err := caller.StdoutPipe()
	if err = cmp.Or(err, caller.Start()); err != nil {
		t.Fatal(err)
	}
	defer caller.Wait()
	defer caller.Process.Kill()
	address, _ := bufio.NewReader(out).ReadString('\n')
	if !isListening(t, address) {
		t.Fatal("the child does not run")
	}
	caller.Process.Kill()
	eventually(t, time.Minute, "the child has ended", func() bool { return !isListening(t, address) })
}

// eventually polls until cond holds and returns how long that took.
func eventually(t *testing.T, limit time.Duration, what string, cond func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		if time.Since(began) > limit {
			t.Fatalf("not within %s: %s", limit, what)
		}
		<-tick.C
	}
	return time.Since(began)
}

// run runs c to its end and returns what it wrote.
func run(t *testing.T, r *Runner, c Command) (Exit, string) {
	t.Helper()
	var out bytes.Buffer
	exit, err := r.Run(t.Context(), c, &out)
	if err != nil {
		t.Fatalf("run %q: %v; output %q", c.Argv, err, out.String())
	}
	return exit, out.String()
}

// onFirstWrite is a writer that calls do at its first write, when the command says that it is
// ready.
type onFirstWrite struct{ do func() }

func (w *onFirstWrite) Write(p []byte) (int, error) {
	if w.do != nil {
		w.do()
		w.do = nil
	}
	return len(p), nil
}
