//go:build linux && !quick

package archtest

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

var isInGuest = flag.Bool("guest", false, "the test runs in the virtual machine of make test-arm")

// .ci/vm/run-arm and .ci/vm/inside-arm provide these.
const (
	armhfRoot  = "/armhf" // Debian's busybox and runc for armhf
	armWeir    = "/tests/arm/weir"
	arm64Weir  = "/tests/arm64/weir"
	outsideURL = "http://198.51.100.2/" // a web server in another network namespace
)

// The script showPlatform prints the image's platform and the machine's name.
const (
	showPlatform = "echo $PLATFORM on $(uname -m)"
	shownARM64   = "linux/arm64 on aarch64\n"
	shownARM     = "linux/arm/v7 on armv8l\n"
)

func startARMPool(t *testing.T, program string, workerFlags ...string) pool {
	if !*isInGuest {
		t.Skip("it needs an arm64 kernel: make test-arm")
	}
	flags := []string{"--allow-sandbox", "--allow-obuilder", "--obuilder-min-free", "0", "--registry-mirror", "docker.io=http://" + serveIndexes(t)}
	return startPool(t, program, append(flags, workerFlags...)...)
}

func useARMHFRunc(t *testing.T) { t.Setenv("PATH", armhfRoot+"/usr/sbin:"+os.Getenv("PATH")) }

func TestARM64Worker(t *testing.T) {
	p := startARMPool(t, arm64Weir, "--isolate", "--job-uids", "70000-70009")
	p.checkHostJobs("--label arch=arm64")
	p.checkPlatform("", shownARM64)
	p.checkContainers("--image multi")
	p.checkPlatform("--platform linux/arm/v7", shownARM)
	p.checkContainers("--image multi --platform linux/arm/v7")
	p.checkJob(0, "linux/arm/v7 on aarch64\n", "--image only32", showPlatform)
}

// This is the pool linux-arm32 of docs/systems.md. Its runc has another width than the worker.
func TestARM64WorkerWithDefaultPlatform(t *testing.T) {
	useARMHFRunc(t)
	p := startARMPool(t, arm64Weir, "--platform", "linux/arm/v7")
	p.checkPlatform("", shownARM)
	p.checkPlatform("--platform linux/arm64", shownARM64)
}

// 32-bit Raspberry Pi OS has this mix: only the kernel has 64 bits.
func TestARMWorker(t *testing.T) {
	useARMHFRunc(t)
	p := startARMPool(t, armWeir, "--isolate", "--job-uids", "70000-70009", "--platform", "linux/arm/v7")
	p.checkHostJobs("--label arch=arm")
	p.checkPlatform("", shownARM)
	p.checkContainers("--image multi")
	p.checkPlatform("--platform linux/arm64", shownARM64)
}

func TestARMWorkerWith64BitRunc(t *testing.T) {
	for _, isolation := range []string{"--isolate=false", "--isolate=true"} {
		t.Run(isolation, func(t *testing.T) {
			startARMPool(t, armWeir, isolation).checkPlatform("", "linux/arm/v7 on aarch64\n")
		})
	}
}

func TestCPUWithout32BitMode(t *testing.T) {
	p := startARMPool(t, arm64Weir)
	p.checkJob(0, shownARM64, "--image multi --platform linux/arm64", showPlatform)
	p.checkJob(1, "did not start within its wait limit", "--image multi --platform linux/arm/v7 --wait-limit 5s", showPlatform)
	p.checkJob(1, "only for linux/arm/v7", "--image "+serveIndexes(t)+"/library/only32", showPlatform)
}

// checkPlatform checks what showPlatform prints in a container and in a spec.
func (p pool) checkPlatform(flags, want string) {
	p.Helper()
	p.checkJob(0, want, flags+" --image multi", showPlatform)
	p.Must(os.WriteFile(p.Path("spec"), fmt.Appendf(nil, "((from multi) (shell /bin/sh -c) (run (shell %q)))", showPlatform), 0o600))
	p.checkJob(0, want, flags+" --obuilder spec", "")
}

func (p pool) checkHostJobs(flags string) {
	p.checkFiles(flags)
	p.checkLimits(flags)
	p.checkPrivateNetwork(flags)
	hidden := weirtest.PublicDir(p)
	p.checkJob(0, "uid=7000", flags+" --label isolate/ipc=yes", "test ! -e "+hidden+"; id")
}

func (p pool) checkContainers(flags string) {
	p.checkFiles(flags)
	p.checkLimits(flags)
	p.checkPrivateNetwork(flags)
	p.checkJob(0, "from the service\n", flags+" --service web=multi", "wget -qO- http://web:8080/")
	p.checkJob(0, "Seccomp:\t2\n", flags+" --label isolate/seccomp=yes", "grep ' 65536$' /proc/self/uid_map; cat /proc/self/status")
}

// checkFiles checks an upload, an artifact and an exit code.
func (p pool) checkFiles(flags string) {
	p.runLocally("source", "echo hello >file")
	p.checkJob(1, "exit code 3", flags+" --upload source --artifact copy --download out", "cp file copy; exit 3")
	p.runLocally(".", "cmp source/file out/copy; rm -r out")
}

func (p pool) checkLimits(flags string) {
	p.checkJob(1, "exceeded its memory limit", flags+" --memory 64MiB", "dd if=/dev/zero bs=200M count=1 >/dev/null")
	const showLimits = "cd /sys/fs/cgroup$(cut -d: -f3 /proc/self/cgroup); cat cpu.max pids.max"
	p.checkJob(0, "50000 100000\n50\n", flags+" --cpu 0.5 --pids 50", showLimits)
}

// checkPrivateNetwork checks that a job reaches the outside, but not the node on its own machine.
func (p pool) checkPrivateNetwork(flags string) {
	script := fmt.Sprintf("wget -qO- http://%s/ 2>&1 | grep refused; wget -qO- %s", p.Nodes[0].HTTP, outsideURL)
	p.checkJob(0, "from the outside\n", flags+" --network private", script)
}
