//go:build linux

package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// machine is a test machine: Debian with systemd, in its own namespaces. The files that it was
// booted with are in /srv/packages.
type machine struct {
	t    *testing.T
	name string
	dir  string
	pid  string // process id of the machine's systemd
}

// homeDir is where a machine's commands run.
const homeDir = "/srv/home"

// bootMachine starts a machine that has these files, and ends it with the test.
func bootMachine(t *testing.T, name string, files ...string) *machine {
	m := &machine{t: t, name: name, dir: t.TempDir()}
	m.must(os.Mkdir(filepath.Join(m.dir, "root"), 0o755))
	m.must(os.WriteFile(filepath.Join(m.dir, "check.sh"), []byte("touch /srv/packages/booted; exec sleep infinity"), 0o600))
	for _, file := range files {
		m.must(os.Link(file, filepath.Join(m.dir, filepath.Base(file))))
	}
	controllers, groups := ownVersion1Groups(t)
	c := exec.Command("sh", "-ec", `for group in $GROUPS_V1; do echo $$ >"$group/cgroup.procs"; done; exec "$@"`, "sh",
		"unshare", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--net", "--fork", "--kill-child", "sh", "testdata/boot.sh", m.dir)
	c.Env = append(os.Environ(), "CONTROLLERS="+strings.Join(controllers, " "), "GROUPS_V1="+strings.Join(groups, " "))
	c.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: ownGroup(t)}
	m.must(c.Start())
	t.Cleanup(func() {
		if pid, err := strconv.Atoi(m.pid); err == nil {
			// Kill systemd, not unshare, so that unshare exits only after all the machine's
			// processes.
			_ = syscall.Kill(pid, syscall.SIGKILL)
		} else {
			_ = c.Process.Kill()
		}
		_ = c.Wait()
	})
	testenv.WaitUntil(t, name+" to start", func() bool {
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", c.Process.Pid))
		m.pid = strings.TrimSpace(string(children))
		return m.pid != ""
	})
	return m
}

// ownVersion1Groups makes a separate cgroup in each hierarchy of version 1, if this machine has any.
func ownVersion1Groups(t *testing.T) (controllers, groups []string) {
	own, err := os.ReadFile("/proc/self/cgroup")
	testenv.Must(t, err)
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if fields[1] == "" || fields[1] == "cpuset" { // a new cpuset group would have no CPUs
			continue
		}
		group, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup", strings.TrimPrefix(fields[1], "name="), fields[2]), "weir-packages-")
		testenv.Must(t, err)
		t.Cleanup(func() { run(t, exec.Command("find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", "+")) })
		controllers, groups = append(controllers, fields[1]), append(groups, group)
	}
	return controllers, groups
}

// connectMachines waits for the machines, and puts them on a network of their own, as NAME.example.org.
func connectMachines(t *testing.T, machines []*machine) {
	hosts := "127.0.0.1 localhost\n"
	for i, m := range machines {
		hosts += fmt.Sprintf("203.0.113.%d %s.example.org\n", i+1, m.name)
	}
	for i, m := range machines {
		testenv.WaitUntil(t, m.name+" to boot", func() bool { _, err := os.Stat(filepath.Join(m.dir, "booted")); return err == nil })
		if i == 0 {
			m.run("ip link add switch up type bridge")
		}
		run(t, exec.Command("nsenter", "--net", "--target", machines[0].pid,
			"ip", "link", "add", "to-"+m.name, "up", "master", "switch", "type", "veth", "peer", "name", "eth0", "netns", m.pid))
		m.run(fmt.Sprintf(`ip link set lo up; ip address add 203.0.113.%d/24 dev eth0; ip link set eth0 up; hostname %s
			rm -rf /etc/hosts /etc/resolv.conf /var/lib/apt/lists/*; touch /etc/resolv.conf; printf '%s' >/etc/hosts`, i+1, m.name, hosts))
	}
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("%s: %v", m.name, err)
	}
}

// try runs a script as root, and returns its output and exit code.
func (m *machine) try(script string) (said string, code int) {
	c := exec.CommandContext(m.t.Context(), "nsenter", "--all", "--target", m.pid, "sh", "-ec", "mkdir -p "+homeDir+"; cd "+homeDir+"\n"+script)
	c.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/srv/packages", "HOME=" + homeDir}
	out, _ := c.CombinedOutput()
	return string(out), c.ProcessState.ExitCode()
}

func (m *machine) run(script string) string {
	m.t.Helper()
	return m.expect(script, 0, "")
}

// expect runs a script that must exit with code, and whose output must contain says.
func (m *machine) expect(script string, code int, says string) string {
	m.t.Helper()
	said, got := m.try(script)
	if got != code || !strings.Contains(said, says) {
		log, _ := m.try("journalctl --no-pager --output cat --lines 30")
		m.t.Fatalf("%s: %s: exit code %d, want %d and %q:\n%s\nits log:\n%s", m.name, script, got, code, says, said, log)
	}
	return said
}

// await repeats a script until it succeeds.
func (m *machine) await(script string) {
	m.t.Helper()
	over := time.Now().Add(time.Minute)
	testenv.WaitUntil(m.t, script, func() bool { _, code := m.try(script); return code == 0 || time.Now().After(over) })
	m.run(script) // run once more, to report the output if it still fails
}

// copyTo copies a file into another machine's home directory, as scp does.
func (m *machine) copyTo(other *machine, file string) {
	m.t.Helper()
	run(m.t, exec.Command("cp", filepath.Join("/proc", m.pid, "root", homeDir, file), filepath.Join("/proc", other.pid, "root", homeDir)))
}
