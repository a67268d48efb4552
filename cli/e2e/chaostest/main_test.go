//go:build linux

package chaostest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

var (
	faultCount = flag.Int("faults", 5, "`number` of faults")
	duration   = flag.Duration("for", 0, "inject faults for this `time`, whatever -faults says")
	buildTo    = flag.String("build", "", "only build the programs, into this `directory`")
	seed       = flag.Uint64("seed", 1, "decides the faults, their order and their length")
	layout     = flag.String("sites", "3", "`nodes` in each site: 3 for one site, or three numbers such as 2+2+1; crowd; gateways; or soak")
	only       = flag.String("only", "", "inject only faults whose names match this `regexp`")

	hasReleasedWorkers = flag.Bool("released-workers", false, "run a soak's workers from the last release")
)

// programEnv holds the path of the weir binary. It is set once the tests run in their own namespaces.
const programEnv = "WEIR_CHAOSTEST_PROGRAM"

// isShortRun reports whether the run is too short to have every kind of fault.
func isShortRun() bool {
	return *faultCount < len(faults) && *duration == 0 && *only == "" && *buildTo == "" && !isSoak()
}

// hasMoreFaults reports whether the run includes moreFaults, and so needs loop disks, adjustable
// clocks, a bucket and the released binary.
func hasMoreFaults() bool { return !isShortRun() && !isAcrossSites() && !isCrowded() && !hasGateways() }

func TestMain(m *testing.M) {
	flag.Parse()
	testenv.LeaveCI()
	err := placeHosts(*layout)
	switch {
	case err != nil:
	case *hasReleasedWorkers && !isSoak():
		err = errors.New("-released-workers needs -sites soak")
	case *buildTo != "":
		err = buildPrograms(*buildTo)
	case testenv.IsPackageShrunk() || os.Getenv(programEnv) != "" || exec.Command("unshare", "--mount", "--net", "true").Run() != nil:
		os.Exit(m.Run())
	default:
		err = runIsolated()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runIsolated builds weir, and reruns the tests in new network and mount namespaces. The simulated
// hosts and the mounts then disappear however the tests exit.
func runIsolated() error {
	dir, err := os.MkdirTemp("", "weir-chaostest-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // builds run as another user
		return err
	}
	if err := buildPrograms(dir); err != nil {
		return err
	}
	tests := exec.Command("unshare", append([]string{"--mount", "--net"}, os.Args...)...)
	tests.Env, tests.Stdout, tests.Stderr = append(os.Environ(), programEnv+"="+dir+"/weir"), os.Stdout, os.Stderr
	// Ctrl-C must reach the tests, but not the commands that they run. A second Ctrl-C kills
	// everything.
	tests.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if err := tests.Start(); err != nil {
		return err
	}
	// Ignore the error: the tests may have exited already.
	context.AfterFunc(interruptContext(), func() { _ = tests.Process.Signal(os.Interrupt) })
	return tests.Wait()
}

// interruptContext returns a context that the first SIGINT cancels.
func interruptContext() context.Context {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	context.AfterFunc(ctx, stop)
	return ctx
}

// faultSequence yields the faults in first. It then yields endless rounds, each with every fault of
// kinds once, in random order.
func faultSequence(first, kinds []fault, order *rand.Rand) iter.Seq[fault] {
	return func(yield func(fault) bool) {
		for round := first; len(round)+len(kinds) > 0; round = kinds {
			for _, f := range round {
				if !yield(f) {
					return
				}
			}
			order.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
	}
}

func TestChaos(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	if os.Getenv(programEnv) == "" {
		testenv.Missing(t, "root, and unshare of util-linux")
	}
	if isSoak() {
		runSoak(t)
		return
	}
	var first []fault
	kinds, order := slices.Clone(faults), rand.New(rand.NewPCG(*seed, 0))
	if isAcrossSites() {
		kinds = slices.Clone(siteFaults)
	} else if isCrowded() {
		kinds = crowdFaults()
	} else if hasGateways() {
		kinds = gatewayFaults()
	} else if hasMoreFaults() {
		first, kinds = upgradeSteps(order), append(kinds, moreFaults...)
	}
	kinds = slices.DeleteFunc(kinds, func(f fault) bool { return !regexp.MustCompile(*only).MatchString(f.name) })
	endsWithBucket := hasMoreFaults() && regexp.MustCompile(*only).MatchString(refusingBucket.name)
	if len(kinds) == 0 && !endsWithBucket {
		t.Fatalf("no fault matches %q", *only)
	}
	running, begun := interruptContext(), time.Now()
	w := startWorld(t)
	l := w.startLoad()
	v := &verdict{w: w, load: l, counts: map[string]int{}}
	// Deferred, so that the results are reported even if a fault could not be repaired.
	defer func() {
		if isAcrossSites() {
			w.wan.heal()
			w.wan.removeDelay()
		}
		l.stopAndWait()
		v.checkAll()
	}()
	inject := func(f fault) {
		if isAcrossSites() {
			w.waitFor(w.checkVotesAtRest)
		}
		v.faults++
		s := w.newInjection(v, order)
		t.Logf("%s fault %d: %s (%s)", time.Now().Format("15:04:05.000"), v.faults, f.name, s)
		f.inject(s)
		if outage := l.timeSubmit(); outage > v.outage {
			v.outage, v.outageAfter = outage, f.name
		}
		w.waitUntilHealthy()
		if hasGateways() {
			w.waitForGatewayBuilds()
		}
		v.healed++
	}
	for f := range faultSequence(first, kinds, order) {
		enough := v.faults >= *faultCount
		if *duration > 0 {
			enough = time.Since(begun) >= *duration
		}
		if enough || running.Err() != nil || w.shouldAbort() {
			break
		}
		inject(f)
	}
	if endsWithBucket && running.Err() == nil && !w.shouldAbort() {
		inject(refusingBucket)
	}
}
