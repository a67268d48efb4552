//go:build linux

package processtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// sudoUser is the uid and gid of the user "daemon", who has the second terminal.
const sudoUser = 1

// TestDemoWithContainers runs the commands with which the README and the tutorial build in containers.
func TestDemoWithContainers(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	registry := enginetest.ServeBusybox(t)
	engine := dockertest.StartBuildKit(t, registry)
	const specSays, stepSays = "lines.\"))\nThe calculator has ", "lines.\"\n"
	for _, c := range []struct {
		page           string
		dockerfileSays string
		end            syscall.Signal
	}{
		{"README.md", stepSays + "The calculator has ", syscall.SIGINT},
		{"docs/first-build.md", stepSays + "---> cached", syscall.SIGKILL}, // so the engine was not pruned
	} {
		d := startContainerDemo(t, c.page, engine, registry+"/library/busybox")
		said := weirtest.MustRun(t, d.commandAsUser("exec 2>&1\n"+d.commands))
		if !strings.Contains(said, c.dockerfileSays) || !strings.Contains(said, specSays) {
			t.Errorf("the commands of %s print:\n%s", c.page, said)
		}
		d.endDuringStep(c.end)
	}
}

// containerDemo is a running weir dev --containers.
type containerDemo struct {
	*testing.T
	dir, image string
	commands   string // what the page tells its reader to run in the second terminal
	cmd        *exec.Cmd
}

func startContainerDemo(t *testing.T, page string, engine *dockertest.BuildKit, image string) containerDemo {
	d := containerDemo{T: t, dir: filepath.Join(weirtest.PublicDir(t), "demo"), image: image}
	text, err := os.ReadFile("../../../" + page)
	testenv.Must(t, err)
	here := strings.NewReplacer("/tmp/weir-trial", d.dir, "/tmp/weir-containers", d.dir, "busybox:1.37", image)
	blocks := strings.Split(here.Replace(string(text)), "```sh\n")
	start, _, _ := strings.Cut(blocks[1], "```")
	d.commands, _, _ = strings.Cut(blocks[2], "```")
	_, flags, ok := strings.Cut(start, " dev ")
	if !ok || !strings.HasPrefix(start, "sudo ") {
		t.Fatalf("%s starts the cluster with %q", page, start)
	}
	var said weirtest.Buffer
	d.cmd = exec.Command(weirtest.Program(t), append([]string{"dev"}, strings.Fields(flags)...)...)
	d.cmd.Env = []string{
		"PATH=" + engine.Bin + ":" + os.Getenv("PATH"), fmt.Sprint("SUDO_UID=", sudoUser), fmt.Sprint("SUDO_GID=", sudoUser),
		"WEIR_BUILDKIT_ADDR=" + engine.Addr, "DOCKER_HOST=unix://" + d.dir + "/no-docker", "WEIR_DOCKERFILE_CACHE_SIZE=1KiB",
	}
	d.cmd.Stderr = &said
	testenv.Must(t, d.cmd.Start())
	t.Cleanup(func() {
		if d.cmd.Process.Kill() == nil {
			_ = d.cmd.Wait() // it was killed
			t.Logf("weir dev has said:\n%s", &said)
		}
	})
	testenv.WaitUntil(t, "weir dev to be ready", func() bool { return said.Contains("Ctrl-C stops everything") })
	for _, want := range []string{"Dockerfiles: yes", "containers: yes", "--dockerfile Dockerfile\n", "--obuilder app.spec\n"} {
		if !said.Contains(want) {
			t.Errorf("weir dev does not say %q:\n%s", want, &said)
		}
	}

	// Put the test's image into the sample. The page's commands then build that commit.
	sample := filepath.Join(d.dir, "sample")
	commit := weirtest.MustRun(t, d.commandAsUser("cd sample; sed -i 's|busybox:1.37|"+image+"|' Dockerfile app.spec\n"+
		"git -c user.name=a -c user.email=a@b commit -qam 'Use a local image'; git bundle create -q new.bundle HEAD; git rev-parse HEAD"))
	weirtest.RunGit(t, sample+".git", "fetch", "-q", sample+"/new.bundle", "HEAD:refs/heads/local-image")
	load, builds, _ := strings.Cut(d.commands, "\n")
	d.commands = load + "\nWEIR_COMMIT=" + commit + builds
	return d
}

// commandAsUser returns a script of the user of sudo, who does not have weir on the PATH.
func (d containerDemo) commandAsUser(script string) *exec.Cmd {
	cmd := exec.CommandContext(d.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = d.dir, []string{"PATH=/usr/bin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: sudoUser, Gid: sudoUser}}
	return cmd
}

// endDuringStep sends weir dev a signal while a container runs, and checks that no mount or process stays.
func (d containerDemo) endDuringStep(signal syscall.Signal) {
	seconds := fmt.Sprint(1e8 + d.cmd.Process.Pid)
	weirtest.MustRun(d, d.commandAsUser(". ./env; weir submit --detach --image "+d.image+" -- sleep "+seconds))
	step := "sleep\x00" + seconds
	testenv.WaitUntil(d, "the container to start", func() bool { return strings.Contains(readCommandLines(), "\n"+step) })
	testenv.Must(d, d.cmd.Process.Signal(signal))
	if err := d.cmd.Wait(); err != nil && signal != syscall.SIGKILL {
		d.Errorf("after %v: %v", signal, err)
	}
	testenv.WaitUntil(d, "the demo's processes to end", func() bool {
		all := readCommandLines()
		return !strings.Contains(all, step) && !strings.Contains(all, d.dir)
	})
	if mounts, err := os.ReadFile("/proc/self/mountinfo"); err != nil || strings.Contains(string(mounts), d.dir) {
		d.Errorf("after %v, mounts are left (%v):\n%s", signal, err, mounts)
	}
}

// readCommandLines returns the arguments of all processes, each after a line break.
func readCommandLines() string {
	var all strings.Builder
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, file := range files {
		line, _ := os.ReadFile(file) // the process may have ended
		all.WriteString("\n" + string(line))
	}
	return all.String()
}

func TestDemoWithoutContainersGivesAdvice(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	d := containerDemo{T: t, dir: weirtest.PublicDir(t)}
	r := weirtest.Run(t, d.commandAsUser("DOCKER_HOST=unix://$PWD/none WEIR_BUILDKIT_ADDR=unix://$PWD/none "+weirtest.Program(t)+" dev --containers"))
	for _, want := range []string{"can build nothing in containers", "start Docker", "need root", "sudo "} {
		if r.Code == 0 || !strings.Contains(r.Err, want) {
			t.Errorf("exit code %d, and no %q:\n%s", r.Code, want, r.Err)
		}
	}
}
