//go:build linux

package image

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// The image runs a node as configured, with a read-only root file system and no root privileges. Its health
// check distinguishes a ready node from one that is not ready.
func TestTheImageRunsANode(t *testing.T) {
	testenv.ReleaseOnly(t)
	testenv.NeedRoot(t)
	b := &bench{T: t, runc: testenv.Need(t, "runc", "runc"), dir: t.TempDir()}
	b.program = filepath.Join(b.dir, "weir")
	testenv.Must(t, weirtest.Build(b.program, weirtest.BuildOptions{Env: []string{"CGO_ENABLED=0"}}))
	b.unpackImage()
	tls := filepath.Join(b.dir, "tls")
	b.run(exec.Command(b.program, "tls", "ca", "create", "--dir", tls))
	b.run(exec.Command(b.program, "tls", "cert", "create", "--dir", tls, "--name", "n1", "--host", "127.0.0.1"))

	// Nothing listens at the other address: the container has its own network.
	lonely := b.startContainer("lonely", "--bootstrap-expect", "3", "--join", "127.0.0.1:7777")
	b.waitUntil("a node to answer", func() bool { _, err := lonely.exec(Program, "health", "--live"); return err == nil })
	if said, err := lonely.exec(b.config.Healthcheck.Test[1:]...); err == nil || !strings.Contains(said, "not ready: ") {
		t.Errorf("the health check of a node without a cluster: %v, %q", err, said)
	}
	alone := b.startContainer("alone", "--bootstrap-expect", "1")
	b.waitUntil("a node to be healthy", func() bool {
		said, err := alone.exec(b.config.Healthcheck.Test[1:]...)
		return err == nil && said == "ready\n"
	})
}

type bench struct {
	*testing.T
	runc, dir, program string
	config             v1.Config
}

func (b *bench) run(cmd *exec.Cmd) {
	b.Helper()
	weirtest.MustRun(b.T, cmd)
}

func (b *bench) waitUntil(what string, holds func() bool) {
	b.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); !holds(); <-tick.C {
		if time.Since(began) > time.Minute {
			logs, _ := exec.Command("tail", "-n", "20", b.dir+"/lonely/log", b.dir+"/alone/log").CombinedOutput()
			b.Fatalf("waited a minute for %s\n%s", what, logs)
		}
	}
}

// unpackImage makes the image of the binary and puts its files below b.dir/root.
func (b *bench) unpackImage() {
	b.Helper()
	image, err := buildImage(released, runtime.GOARCH, b.program)
	if err != nil {
		b.Fatal(err)
	}
	config, err := image.ConfigFile()
	if err != nil {
		b.Fatal(err)
	}
	b.config = config.Config
	root := filepath.Join(b.dir, "root")
	if err := os.Mkdir(root, 0o755); err != nil {
		b.Fatal(err)
	}
	files := mutate.Extract(image)
	defer files.Close()
	unpack := exec.Command("tar", "-xp", "--numeric-owner", "-C", root)
	unpack.Stdin = files
	b.run(unpack)
}

type container struct {
	*bench
	name string
}

type object map[string]any

// startContainer runs a node in a container until the test ends. Its data directory is a new volume
// with the same owner as in the image, which is how container engines create volumes.
func (b *bench) startContainer(name string, flags ...string) container {
	b.Helper()
	c, dir := container{b, name}, filepath.Join(b.dir, name)
	data := filepath.Join(dir, "data")
	b.run(exec.Command("mkdir", dir))
	b.run(exec.Command("cp", "-a", filepath.Join(b.dir, "root", DataDir), data))
	b.run(exec.Command("cp", "-r", filepath.Join(b.dir, "tls/n1"), filepath.Join(data, "tls")))
	b.run(exec.Command("chown", "-R", b.config.User, filepath.Join(data, "tls")))
	node := []string{"server", "--data-dir", DataDir + "/data", "--tls-dir", DataDir + "/tls", "--advertise", "127.0.0.1:7000"}
	text, err := json.Marshal(object{
		"ociVersion": "1.0.2",
		"root":       object{"path": filepath.Join(b.dir, "root"), "readonly": true},
		"process": object{
			"user": object{"uid": UserID, "gid": UserID}, "args": append(append(b.config.Entrypoint, node...), flags...), "env": b.config.Env, "cwd": "/",
			"noNewPrivileges": true, "capabilities": object{},
		},
		"mounts": []object{
			{"type": "proc", "source": "proc", "destination": "/proc"},
			{"type": "bind", "source": data, "destination": DataDir, "options": []string{"bind", "rw"}},
		},
		"linux": object{"namespaces": []object{{"type": "pid"}, {"type": "ipc"}, {"type": "uts"}, {"type": "mount"}, {"type": "network"}}},
	})
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "config.json"), text, 0o600)
	}
	log, err2 := os.Create(filepath.Join(dir, "log"))
	if err := errors.Join(err, err2); err != nil {
		b.Fatal(err)
	}
	defer log.Close()
	run := c.command("run", "--detach", "--bundle", dir, name)
	run.Stdout, run.Stderr = log, log
	if err := run.Run(); err != nil {
		said, _ := os.ReadFile(log.Name())
		b.Fatalf("runc run: %v\n%s", err, said)
	}
	b.Cleanup(func() { b.run(c.command("delete", "--force", name)) })
	return c
}

func (c container) command(args ...string) *exec.Cmd {
	return exec.Command(c.runc, append([]string{"--root", filepath.Join(c.dir, "runc")}, args...)...)
}

// exec runs a command in the container, as a health check does.
func (c container) exec(argv ...string) (said string, err error) {
	out, err := c.command(append([]string{"exec", c.name}, argv...)...).CombinedOutput()
	return string(out), err
}
