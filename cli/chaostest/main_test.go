package chaostest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/workerd/obuilder/enginetest"
)

var (
	faultCount = flag.Int("faults", 5, "`number` of faults")
	seed       = flag.Uint64("seed", 1, "decides the faults, their order and their length")
	only       = flag.String("only", "", "inject only faults whose names match this `regexp`")
)

// programEnv names the weir program, once the tests run in namespaces of their own.
const programEnv = "WEIR_CHAOSTEST_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(programEnv) != "" || exec.Command("unshare", "--mount", "--net", "true").Run() != nil {
		os.Exit(m.Run())
	}
	if err := runIsolated(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runIsolated builds weir, and runs the tests again without the machine's network. Their hosts and
// mounts go with them, however they end.
func runIsolated() error {
	dir, err := os.MkdirTemp("", "weir-chaostest-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // builds run as another user
		return err
	}
	if said, err := exec.Command("go", "build", "-o", dir, "github.com/weirbuild/weir/cli/weir").CombinedOutput(); err != nil {
		return fmt.Errorf("build weir: %w\n%s", err, said)
	}
	tests := exec.Command("unshare", append([]string{"--mount", "--net"}, os.Args...)...)
	tests.Env, tests.Stdout, tests.Stderr = append(os.Environ(), programEnv+"="+dir+"/weir"), os.Stdout, os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return tests.Run()
}

func TestChaos(t *testing.T) {
	if os.Getenv(programEnv) == "" {
		enginetest.Missing(t, "root, and unshare of util-linux")
	}
	kinds := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !regexp.MustCompile(*only).MatchString(f.name) })
	if len(kinds) == 0 {
		t.Fatalf("no fault matches %q", *only)
	}
	w := start(t)
	l := w.beginLoad()
	v := &verdict{w: w, load: l, counts: map[string]int{}}
	order := rand.New(rand.NewPCG(*seed, 0))
	for ; v.faults < *faultCount && !t.Failed(); v.faults++ {
		if v.faults%len(kinds) == 0 { // each kind once in a round
			order.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
		f, s := kinds[v.faults%len(kinds)], w.aim(order)
		t.Logf("%s fault %d: %s (%s)", time.Now().Format("15:04:05.000"), v.faults+1, f.name, s)
		f.strike(s)
		if outage := l.untilServed(); outage > v.outage {
			v.outage, v.outageAfter = outage, f.name
		}
		w.untilWhole()
	}
	l.end()
	v.judge()
}
