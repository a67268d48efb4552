//go:build linux

package processtest

import (
	"flag"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/enginetest"
)

var emulatedArch = flag.String("arch", "", "build weir for this `processor`, which the kernel must run through an emulator")

// A node, a worker and the command line for another processor run a job on the host, one in a
// container, and an OBuilder spec.
func TestEmulatedCluster(t *testing.T) {
	if *emulatedArch == "" {
		t.Skip("it needs QEMU: make test-processors")
	}
	useNativeRunc(t)
	w := start(t, local.Config{Nodes: 1, Profile: "default"})
	workerCap, ci := w.createPool("p", nil), w.createClient("ci")
	w.worker("p", "w", workerCap, 1, "--allow-obuilder", "--allow-sandbox", "--registry-mirror", "docker.io=http://"+serveRelabelledBusybox(t))
	r := newRepository(w)
	defer r.serve()()
	submit := func(more ...string) answer {
		return w.weir(ci, append([]string{"submit", "--pool", "p", "--label", "arch=" + *emulatedArch, "--repo", r.url(), "--commit", r.commit}, more...)...)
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
	w.must(os.WriteFile(spec, []byte(`((from busybox) (shell /bin/sh -c) (copy (src .) (dst /src/)) (run (shell "cat /src/README")))`), 0o600))
	if a := submit("--obuilder", spec); a.code != 0 || !strings.Contains(a.out, "hello from git\n---> saved as") {
		t.Errorf("exit code %d\n%s%s", a.code, a.err, a.out)
	}
}

// useNativeRunc lets this machine's runc take the seccomp filters of the emulated worker, by making
// them name this machine's processor: the kernel sees only the emulator's system calls.
func useNativeRunc(t *testing.T) {
	t.Helper()
	dir := publicDir(t)
	script := `#!/bin/sh
for argument; do
	[ "$previous" != --bundle ] || sed -i -E 's/"SCMP_ARCH_[A-Z0-9_]+"/"SCMP_ARCH_X86_64"/g' "$argument/config.json"
	previous=$argument
done
exec ` + testenv.Need(t, "runc", "runc") + ` "$@"
`
	if err := os.WriteFile(filepath.Join(dir, "runc"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// serveRelabelledBusybox runs a registry whose busybox claims to be for the emulated processor.
// Its programs are this machine's own; only process 1 of the container is emulated.
func serveRelabelledBusybox(t *testing.T) (host string) {
	t.Helper()
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	host = strings.TrimPrefix(server.URL, "http://")
	image := enginetest.Busybox(t)
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	config.Architecture = *emulatedArch
	if image, err = mutate.ConfigFile(image, config); err != nil {
		t.Fatal(err)
	}
	ref, err := name.ParseReference(host + "/library/busybox")
	if err == nil {
		err = remote.Write(ref, image)
	}
	if err != nil {
		t.Fatal(err)
	}
	return host
}
