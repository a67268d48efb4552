//go:build linux

package processtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// A node, a worker and a client, all built for another architecture and run under QEMU, can run a
// host job, a container job and an OBuilder spec.
func TestEmulatedCluster(t *testing.T) {
	if *weirtest.Arch == "" {
		t.Skip("it needs QEMU: make test-processors")
	}
	useNativeRunc(t)
	w := start(t, local.Config{Nodes: 1})
	workerCap, ci := w.createPool("p", nil), w.createClient("ci")
	w.worker("p", "w", workerCap, 1, "--allow-obuilder", "--allow-sandbox", "--registry-mirror", "docker.io=http://"+serveRelabelledBusybox(t))
	r := newRepository(w)
	defer r.serve()()
	submit := func(more ...string) answer {
		return w.weir(ci, append([]string{"submit", "--pool", "p", "--label", "arch=" + *weirtest.Arch, "--repo", r.url(), "--commit", r.commit}, more...)...)
	}

	for _, where := range [][]string{nil, {"--image", "busybox"}} {
		out := t.TempDir()
		a := submit(append(where, "--artifact", "copy", "--download", out, "--cache", "kept", "--", "sh", "-c", "cp README copy; cat README; exit 3")...)
		w.checkRefused(a, 1, "exit code 3")
		w.checkOutputHas(a, "hello from git")
		if text, err := os.ReadFile(filepath.Join(out, "copy")); string(text) != "hello from git\n" {
			t.Errorf("%v: the artifact has %q, %v", where, text, err)
		}
	}

	spec := filepath.Join(w.shared, "job.spec")
	w.Must(os.WriteFile(spec, []byte(`((from busybox) (shell /bin/sh -c) (copy (src .) (dst /src/)) (run (shell "cat /src/README")))`), 0o600))
	if a := submit("--obuilder", spec); a.Code != 0 || !strings.Contains(a.Out, "hello from git\n---> saved as") {
		t.Errorf("exit code %d\n%s%s", a.Code, a.Err, a.Out)
	}
}

// useNativeRunc wraps this machine's runc so that it accepts the emulated worker's seccomp filters.
// The wrapper rewrites the filters for this machine's architecture, because the kernel sees only
// the emulator's system calls.
func useNativeRunc(t *testing.T) {
	t.Helper()
	dir := weirtest.PublicDir(t)
	script := `#!/bin/sh
for argument; do
	[ "$previous" != --bundle ] || sed -i -E 's/"SCMP_ARCH_[A-Z0-9_]+"/"SCMP_ARCH_X86_64"/g' "$argument/config.json"
	previous=$argument
done
exec ` + testenv.Need(t, "runc", "runc") + ` "$@"
`
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "runc"), []byte(script), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// serveRelabelledBusybox runs a registry whose busybox claims to be for the emulated architecture.
// Its programs are this machine's own; only process 1 of the container is emulated.
func serveRelabelledBusybox(t *testing.T) (host string) {
	t.Helper()
	image := enginetest.Busybox(t)
	config, err := image.ConfigFile()
	testenv.Must(t, err)
	config.Architecture = *weirtest.Arch
	image, err = mutate.ConfigFile(image, config)
	testenv.Must(t, err)
	return enginetest.ServeImages(t, map[string]v1.Image{"library/busybox": image})
}
