//go:build linux

package chaostest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// The layout "soak" runs a steady, mixed load on small disks, with few faults. See docs/chaos.md.

func isSoak() bool { return *layout == "soak" }

const (
	// fullSoak is the default duration. A shorter run does not fill its disks in its first third, so its curves are not judged.
	fullSoak      = time.Hour
	faultInterval = time.Minute // the least time from one fault's repair to the next fault
	soakLeaseTTL  = time.Minute

	// These two share a machine and its disk. That worker builds the pull requests and the Dockerfiles.
	sharedNode, sharedWorker = "n1", "w1"
	agedWorker               = "w2" // see ageWorker
	// Of the lasting workers, only this one is killed or wiped, and never sharedNode, so that the others' leaks can add up.
	killedWorker = "w3"
	narrowWorker = "w4" // in the pool p386
	newWorker    = "w5" // runs only during a fault

	branchReserve = 4 << 30 // the free space below which a worker keeps no copies of branches

	// lockDir is shared by all host jobs. The test's own directory is not, since each job has its own /tmp.
	lockDir    = "/mnt"
	deployLock = lockDir + "/deploy"

	buildKitDiskBytes = 440 << 20 // an hour's Dockerfiles write more, so they fail unless the worker prunes
)

var specWorkers = []string{agedWorker, killedWorker}

// teamsUIDs has the workers with --teams. They run on one kernel, so each needs its own user ids.
var teamsUIDs = map[string]string{killedWorker: "70000-70999", newWorker: "71000-71999"}

// soakDiskBytes leaves each host less above its reserve than a few bursts write.
var soakDiskBytes = map[string]int64{
	sharedWorker: branchReserve + 900<<20, "n2": 600 << 20, "n3": 600 << 20,
	agedWorker: 1400 << 20, killedWorker: 1400 << 20, newWorker: 1400 << 20, narrowWorker: 420 << 20,
}

func placeSoakHosts() error {
	wanDelay = 50 * time.Millisecond
	placeGatewayHosts()
	siteOf["g1"], siteOf["g2"] = "a", "b"
	placeServerHosts()
	otherWorkers = []string{narrowWorker, newWorker}
	address[newWorker], siteOf[newWorker] = "192.0.2.25", "a"
	address[narrowWorker], siteOf[narrowWorker] = "192.0.2.24", "c"
	return placeHosts("1+1+1")
}

// soak is the cluster of a soak test, with its clients.
type soak struct {
	*world
	ledger *ledger
	ci     *client.Client

	sshd, nginx, registry *server
	firstChanges          map[string]*pb.GitContext // by repository
	busybox               v1.Image

	issuer     *issuertest.Issuer // of the CI jobs that log in
	publicLine string

	injecting   sync.Mutex   // held while a fault replaces processes
	isInjecting atomic.Bool  // set from a fault's start until the cluster has recovered
	repairs     atomic.Int64 // how many faults have ended
}

func runSoak(t *testing.T) {
	s := startSoak(t)
	running, stop := context.WithTimeout(interruptContext(), cmp.Or(*duration, fullSoak))
	curves := newCurves(s)
	watching, stopWatching := context.WithCancel(t.Context()) // The last builds may wait in vain too.
	var lanes, watcher sync.WaitGroup
	defer func() { // also if a fault could not be repaired
		stop()
		lanes.Wait()
		s.ledger.awaitCancelled()
		stopWatching()
		watcher.Wait()
		s.ledger.logCounts()
		curves.checkAll()
	}()
	watcher.Go(func() { s.watchWorkers(watching) })
	lanes.Go(func() { repeatEvery(running, sampleInterval, func(int) { curves.takeSample() }) })
	lanes.Go(func() { repeatEvery(running, time.Minute, func(int) { s.ageKeptUploads() }) })
	lanes.Go(func() { s.watchWorkspaces(running) })
	s.startLanes(running, &lanes)
	s.injectFaults(running)
	s.checkLeaks()
}

// repeatEvery calls run with 0, 1, 2 and so on, at most once in each interval, until ctx ends.
func repeatEvery(ctx context.Context, interval time.Duration, run func(round int)) {
	for round := 0; ctx.Err() == nil; round++ {
		begun := time.Now()
		run(round)
		_ = retry.Sleep(ctx, interval-time.Since(begun)) // the loop notices the end
	}
}

func startSoak(t *testing.T) *soak {
	w, c := prepareWorld(t)
	w.makeSoakDisks(c.Dir)
	w.Must(syscall.Mount("weir", lockDir, "tmpfs", 0, "mode=1777"))
	t.Cleanup(func() { w.Must(syscall.Unmount(lockDir, syscall.MNT_DETACH)) })
	w.runShell("install -m 666 /dev/null %s", deployLock) // for jobs of different users
	c.Flags = []string{"--snapshot-entries", "2000", "--log-budget", "256MiB", "--files-budget", "64MiB"}
	w.startNodes(c)
	s := &soak{world: w, ledger: newLedger(w), issuer: issuertest.New("https://issuer.test")}
	s.startOutside()
	w.startBuildKitOnSmallDisk()
	limits := fmt.Sprint(" --keep-for 20m --keep-files-for 5m --max-stored-per-client 16MiB --lease-ttl ", soakLeaseTTL)
	w.runWeirUntilDone("pool create p --keep-jobs 1200 --worker-cap worker.cap" + limits)
	w.runWeirUntilDone("pool create p386 --keep-jobs 50 --worker-cap narrow.cap" + limits)
	w.runWeirUntilDone("client add ci --file ci.cap")
	card, err := capability.Load(w.Path("ci.cap"))
	w.Must(err)
	s.ci, err = client.New(card, client.Options{RetryFor: testTimeout})
	w.Must(err)
	t.Cleanup(func() { s.ci.Close() })
	s.trustIssuer()
	for _, name := range append(slices.Clone(workers), narrowWorker) {
		s.giveHostKey(name)
		w.startWorker(name)
	}
	s.ageWorker()
	w.gateways = &gateways{processes: map[string]*local.Process{}}
	w.startBalancedGateways()
	w.waitUntilHealthy()
	w.WaitForWorker("p386", narrowWorker)
	return s
}

func (w *world) makeSoakDisks(dir string) {
	for host, bytes := range soakDiskBytes {
		w.Must(os.Mkdir(filepath.Join(dir, host), 0o755))
		if slices.Contains(nodes, host) {
			w.disks[host] = w.makeDiskOfSize(filepath.Join(dir, host, "data"), 0o700, bytes)
		} else if host == sharedWorker || host == narrowWorker {
			w.disks[host] = w.makeDiskOfSize(filepath.Join(dir, host, "disk"), 0o755, bytes)
		} else { // with inodes for the old results, and the large repository's copies
			w.disks[host] = w.makeDiskOfSize(filepath.Join(dir, host, "disk"), 0o755, bytes, "-i 4096")
		}
	}
	onShared, data := filepath.Join(w.disks[sharedWorker].dir, "node"), filepath.Join(dir, sharedNode, "data")
	w.Must(errors.Join(os.Mkdir(onShared, 0o700), os.MkdirAll(data, 0o700), syscall.Mount(onShared, data, "", syscall.MS_BIND, "")))
	w.t.Cleanup(func() { w.Must(syscall.Unmount(data, syscall.MNT_DETACH)) })
}

func (w *world) startBuildKitOnSmallDisk() {
	w.buildKit = dockertest.StartBuildKit(w.t, outsideAddress)
	w.t.Setenv("PATH", w.buildKit.Bin+":"+os.Getenv("PATH"))
	w.buildKit.Stop()
	w.Must(os.RemoveAll(w.buildKit.Root()))
	w.disks["buildkit"] = w.makeDiskOfSize(w.buildKit.Root(), 0o700, buildKitDiskBytes)
	w.buildKit.By = w.machineCommand(sharedWorker)
	w.buildKit.Start()
	w.t.Cleanup(w.buildKit.Stop) // before its disk is unmounted
}

// ageKeptUploads makes the worker's uploads expire. It keeps them for a day without use, and has no flag for that.
func (s *soak) ageKeptUploads() {
	files, err := filepath.Glob(filepath.Join(s.disks[sharedWorker].dir, "state-work", "weir-files", "uploads", "*"))
	s.Must(err)
	for _, file := range files {
		_ = os.Chtimes(file, time.Time{}, time.Now().Add(-24*time.Hour)) // the worker may have removed it
	}
}

// machineOf returns the host whose network a worker uses.
func machineOf(worker string) string {
	if worker == sharedWorker {
		return sharedNode
	}
	return worker
}

func (w *world) startSoakWorker(name string) {
	capFile := "worker.cap"
	flags := []string{"--allow-command", "--job-user", "nobody", "--label", "host=" + name,
		"--metrics-listen", workerMetricsAddress, "--state-dir", filepath.Join(w.disks[name].dir, "state")}
	switch name {
	case sharedWorker:
		flags = append(flags, "--slots", "4", "--allow-push", pushRepository,
			"--docker", "buildkit", "--buildkit-addr", w.buildKit.Addr, "--buildkit-root", w.buildKit.Root())
	case narrowWorker:
		capFile = "narrow.cap"
		flags = append(flags, "--slots", "4", "--allow-obuilder", "--platform", "linux/386")
	default:
		// Two such workers start more jobs at once than sshd allows logins.
		flags = append(flags, "--slots", "8", "--allow-obuilder", "--allow-sandbox")
	}
	by := w.machineCommand(name)
	if *hasReleasedWorkers {
		by = append(by, "sh", "-c", "exec '"+releasedProgram()+`' "$@"`) // This build's program becomes $0.
	}
	if uids, ok := teamsUIDs[name]; ok {
		flags = append(flags, "--teams", "--job-uids", uids, "--git-credentials-for", "ci")
	} else {
		flags = append(flags, "--git-credentials-for", "*")
	}
	process, err := w.StartWorkerBy(by, name, w.Path(capFile), flags...)
	w.Must(err)
	w.workers[name] = process
}

func (s *soak) listFaults() []fault {
	holdWithinLease := func() { <-time.After(soakLeaseTTL / 2) }
	return []fault{
		{"the leader fails", func(f injection) {
			if f.leader.Name == sharedNode {
				f.freezeProcess(f.leader.Process, holdWithinLease)
			} else {
				f.killNodes(f.leader)
			}
		}},
		{"kill worker " + killedWorker, s.forbidElections(func(f injection) {
			f.worker = killedWorker
			s.ledger.setLostWorker(f.worker)
			f.killWorker()
		})},
		{"cut a worker off until its leases expire", s.forbidElections(func(f injection) {
			s.ledger.setLostWorker(f.worker)
			f.loseWorker()
		})},
		{"a worker's line fails while a build is cancelled", s.forbidElections(func(f injection) {
			var building sync.WaitGroup
			defer building.Wait()
			f.dropPackets(narrowWorker, both, func() {
				b := s.ledger.addBuild("386", false)
				building.Go(func() { s.runNarrowBuild(b) })
				<-time.After(2 * time.Second) // Its grant is on the way.
				close(b.cancelled)
				holdWithinLease()
			}, nodes...)
		})},
		{"a link between sites fails", func(f injection) {
			defer f.wan.heal()
			f.wan.cutLinks(bothWays(f.site, f.otherSite)...)
			<-time.After(soakLeaseTTL * 3 / 2)
		}},
	}
}

func (s *soak) injectFaults(running context.Context) {
	order := rand.New(rand.NewPCG(*seed, 0))
	kinds := slices.DeleteFunc(append(s.listFaults(), s.listRoutine()...), func(f fault) bool { return !regexp.MustCompile(*only).MatchString(f.name) })
	if len(kinds) == 0 {
		s.t.Fatalf("no fault matches %q", *only)
	}
	order.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	s.runFirstBuilds()
	for f := range faultSequence(nil, kinds, order) {
		kind := burstKinds[order.IntN(len(burstKinds))] // A burst begins with builds of one kind only.
		if retry.Sleep(running, faultInterval) != nil || s.ledger.awaitBurst(running, kind) != nil || s.shouldAbort() {
			return
		}
		s.ledger.setLostWorker("")
		victims := s.newInjection(&verdict{}, order)
		victims.worker = specWorkers[order.IntN(len(specWorkers))]
		s.t.Logf("%s %s (%s; %v)", formatNow(), f.name, victims, s.readLeadership())
		s.ledger.addCount("fault: "+f.name, 1)
		s.injecting.Lock()
		s.isInjecting.Store(true)
		f.inject(victims)
		s.waitUntilHealthy()
		s.repairs.Add(1)
		s.isInjecting.Store(false)
		s.injecting.Unlock()
		s.checkLeaks() // before the next fault replaces a node's process
	}
}
