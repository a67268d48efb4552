//go:build linux && amd64

package processtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// showPlatform prints the platform of the image, and what uname says.
const showPlatform = "echo runs $PLATFORM $(uname -m)"

const (
	as64Bit = "runs linux/amd64 x86_64\n"
	as32Bit = "runs linux/386 i686\n"
)

// dockerfileWithCache follows the manual's advice. It would print another platform's line from a shared cache.
const dockerfileWithCache = `FROM both
ARG TARGETPLATFORM
RUN --mount=type=cache,id=out-$TARGETPLATFORM,target=/out echo built $PLATFORM >>/out/log; head -n 1 /out/log
`

// platformPools has the pool "wide", and the pool "narrow", whose worker has --platform linux/386.
// The image "both" is an index for amd64 and 386, "small" one for 386, and "busybox" a single image for amd64.
type platformPools struct {
	*world
	ci, tree string
}

func TestPlatforms(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	registry := enginetest.ServeBusybox(t)
	wide, narrow := enginetest.BusyboxFor(t, "linux/amd64"), enginetest.BusyboxFor(t, "linux/386")
	enginetest.PushIndex(t, registry+"/library/both", narrow, wide)
	enginetest.PushIndex(t, registry+"/library/small", enginetest.BusyboxFor(t, "linux/arm/v7"), narrow)
	daemon := dockertest.StartBuildKit(t, registry)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	w := start(t, local.Config{Nodes: 1})
	p := platformPools{w, w.createClient("ci"), t.TempDir()}
	flags := []string{"--allow-sandbox", "--allow-obuilder", "--registry-mirror", "docker.io=http://" + registry}
	w.worker("wide", "wide", w.createPool("wide", nil), 4, flags...)
	flags = append(flags, "--platform", "linux/i386", "--docker", "buildkit", "--buildkit-addr", daemon.Addr, "--dockerfile-min-free", "0")
	w.worker("narrow", "narrow", w.createPool("narrow", nil), 4, flags...)

	p.checkEveryKind()
	digest, err := wide.Digest()
	w.Must(err)
	w.checkOutputHas(p.runContainer("narrow", "both@"+digest.String()), "does not apply: the digest names an image for linux/amd64]\n"+as64Bit)
	w.checkOutputHas(p.runContainer("wide", "small"), "[the image is for linux/386, and this worker runs linux/amd64]")
	w.checkRefused(p.runContainer("wide", "small", "--platform", "amd64"), 1, "not for linux/amd64")
	w.checkRefused(p.runContainer("narrow", registry+"/library/busybox"), 1, "not available for linux/386")
	w.checkRefused(p.runContainer("wide", "both", "--platform", "linux/386,linux/amd64"), 2, "one job for each")
	p.checkWorkspacesAreSeparate()
}

// The worker's platform is the default, a job's own overrides it, and no cached step of another is used.
func (p platformPools) checkEveryKind() {
	spec, dockerfile := filepath.Join(p.tree, "spec"), filepath.Join(p.tree, "Dockerfile")
	p.Must(os.WriteFile(spec, []byte(`((from both) (shell /bin/sh -c) (run (shell "`+showPlatform+`")))`), 0o644))
	p.Must(os.WriteFile(dockerfile, []byte(dockerfileWithCache), 0o644))
	for _, c := range []struct{ pool, flag, want string }{
		{"wide", "", as64Bit}, {"wide", "linux/386", as32Bit}, {"wide", "linux/amd64", as64Bit},
		{"narrow", "", as32Bit}, {"narrow", "linux/amd64", as64Bit},
	} {
		p.checkOutputHas(p.runContainer(c.pool, "both", "--platform", c.flag), c.want)
		p.checkOutputHas(p.weir(p.ci, "submit", "--pool", c.pool, "--obuilder", spec, "--platform", c.flag), c.want)
	}
	for flag, want := range map[string]string{"": "\nbuilt linux/386\n", "linux/amd64": "\nbuilt linux/amd64\n"} {
		p.checkOutputHas(p.weir(p.ci, "submit", "--pool", "narrow", "--dockerfile-from", dockerfile, "--platform", flag), want)
	}
}

func (p platformPools) runContainer(pool, image string, flags ...string) answer {
	argv := append([]string{"submit", "--pool", pool, "--image", image}, flags...)
	return p.weir(p.ci, append(argv, "--", "sh", "-c", showPlatform)...)
}

func (p platformPools) checkWorkspacesAreSeparate() {
	p.Must(exec.Command("git", "init", "--quiet", p.tree).Run())
	p.Must(os.WriteFile(filepath.Join(p.tree, ".gitignore"), []byte("out\n"), 0o644))
	p.t.Chdir(p.tree)
	for _, c := range []struct{ flag, want string }{
		{"", as64Bit}, {"linux/386", as32Bit}, {"", as64Bit + as64Bit}, {"linux/386", as32Bit + as32Bit},
	} {
		got := p.ok(p.ci, "exec", "--pool", "wide", "--image", "both", "--platform", c.flag, "--", "sh", "-c", showPlatform+" >>out; cat out")
		if got != c.want {
			p.t.Errorf("with --platform %q, the workspace's output is %q, want %q", c.flag, got, c.want)
		}
	}
}
