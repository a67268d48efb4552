//go:build linux

package packages

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

var date = time.Unix(1_800_000_000, 0)

// The same program, version and date give the same packages.
func TestMakeIsReproducible(t *testing.T) {
	testenv.ReleaseOnly(t) // it compiles nfpm
	program, err := exec.LookPath("true")
	testenv.Must(t, err)
	packages := func() map[string]string {
		dir := t.TempDir()
		testenv.Must(t, (Release{"../../..", "1.2.3-rc.1", date}).Make(t.Context(), program, "arm", dir))
		made := map[string]string{}
		for _, name := range []string{"weir_1.2.3~rc.1_armhf.deb", "weir-1.2.3~rc.1-1.armv7hl.rpm"} {
			data, err := os.ReadFile(filepath.Join(dir, name))
			testenv.Must(t, err)
			made[name] = string(data)
		}
		return made
	}
	defer syscall.Umask(syscall.Umask(0o022))
	first := packages()
	syscall.Umask(0o077)
	for name, data := range packages() {
		if data != first[name] {
			t.Errorf("%s differs between two runs", name)
		}
	}
}

// The packages work on Debian with systemd.
func TestOnDebian(t *testing.T) {
	testenv.ReleaseOnly(t)
	t.Parallel()
	testenv.NeedRoot(t)
	testenv.Need(t, "dpkg", "dpkg")
	testenv.Need(t, "systemd-analyze", "systemd")
	dir := t.TempDir()
	program := filepath.Join(dir, "weir")
	testenv.Must(t, weirtest.Build(program, weirtest.BuildOptions{}))
	for name, version := range map[string]string{"old.deb": "1.2.3", "new.deb": "1.3.0"} {
		err := Release{"../../..", version, date}.buildPackages(t.Context(), program, runtime.GOARCH, dir, "deb")
		if err == nil {
			err = os.Rename(filepath.Join(dir, "weir_"+version+"_"+runtime.GOARCH+".deb"), filepath.Join(dir, name))
		}
		testenv.Must(t, err)
	}
	t.Run("setup", func(t *testing.T) {
		t.Parallel()
		testenv.Need(t, "ip", "iproute2")
		checkSetup(t, program, filepath.Join(dir, "old.deb"))
	})
	t.Run("ssh", func(t *testing.T) {
		t.Parallel()
		for program, debianPackage := range map[string]string{
			"ip": "iproute2", "/usr/sbin/sshd": "openssh-server", "sudo": "sudo", "tcsh": "tcsh", "runc": "runc",
			"git-lfs": "git-lfs", "slirp4netns": "slirp4netns", "make": "make",
		} {
			testenv.Need(t, program, debianPackage)
		}
		checkSetupOverSSH(t, program, filepath.Join(dir, "old.deb"))
	})
	t.Run("upgrade", func(t *testing.T) {
		t.Parallel()
		checkUpgrade(t, dir)
	})
}

// checkUpgrade installs and configures a package, upgrades it while a build runs, removes and purges it.
func checkUpgrade(t *testing.T, dir string) {
	script, err := os.ReadFile("testdata/check.sh")
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, "check.sh"), script, 0o600), os.Mkdir(filepath.Join(dir, "root"), 0o755))
	testenv.Must(t, err)
	c := exec.CommandContext(t.Context(), "unshare", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net", "--fork", "--kill-child",
		"sh", "testdata/boot.sh", dir)
	c.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: ownGroup(t)}
	if out, err := c.CombinedOutput(); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "log"))
		t.Errorf("%v: %s\n%s", err, out, log)
	}
}

// ownGroup makes a separate cgroup for systemd, which takes over the cgroup that it starts in.
func ownGroup(t *testing.T) (fd int) {
	top := strings.TrimSpace(run(t, exec.Command("findmnt", "--first-only", "--noheadings", "--types", "cgroup2", "--output", "TARGET")))
	group, err := os.MkdirTemp(top, "weir-packages-")
	testenv.Must(t, err)
	t.Cleanup(func() { run(t, exec.Command("find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", "+")) })
	f, err := os.Open(group)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	return int(f.Fd())
}

func run(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v: %s", c, err, out)
	}
	return string(out)
}

// The packages for all architectures install the same node.yaml. It must not name a log store,
// because riscv64 has no bolt store.
func TestNodeConfigLeavesTheLogStoreToTheProgram(t *testing.T) {
	config, err := os.ReadFile("../../../examples/cluster3/node.yaml")
	if err != nil || strings.Contains(string(config), "\nlog-store:") {
		t.Errorf("node.yaml names a log store, or cannot be read: %v", err)
	}
}
