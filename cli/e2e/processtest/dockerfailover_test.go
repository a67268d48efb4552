//go:build linux

package processtest

import (
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// requestGate holds requests until the test opens it.
type requestGate struct {
	isReached atomic.Bool
	opened    chan struct{}
}

func (g *requestGate) hold(r *http.Request) {
	g.isReached.Store(true)
	select {
	case <-g.opened:
	case <-r.Context().Done():
	}
}

// A Dockerfile job goes on in its first attempt if the leader is killed during its build, and again during its push.
func TestDockerJobOutlivesLeaders(t *testing.T) {
	testenv.ReleaseOnly(t)
	building, pushing := &requestGate{opened: make(chan struct{})}, &requestGate{opened: make(chan struct{})}
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	daemon := dockertest.StartDocker(t, dockertest.Docker26, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/download" {
			building.hold(r)
			return
		}
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/manifests/") {
			pushing.hold(r)
		}
		images.ServeHTTP(w, r)
	}), `, "features": {"containerd-snapshotter": true}`)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	t.Setenv("DOCKER_HOST", daemon.Host)
	t.Setenv("DOCKER_CONFIG", dockertest.Buildx(t))
	w := start(t, local.Config{Nodes: 5})
	workerCap, ci := w.createPool("images", nil), w.createClient("ci")
	w.worker("images", "builder", workerCap, 1, "--docker", "docker", "--dockerfile-min-free", "0", "--allow-push", daemon.Registry+"/app")

	file, image := filepath.Join(w.shared, "Dockerfile"), daemon.Registry+"/app:1"
	w.Must(os.WriteFile(file, []byte("FROM scratch\nADD http://"+daemon.Registry+"/download /file\n"), 0o600))
	build := w.startWeir(ci, "submit", "--pool", "images", "--dockerfile-from", file, "--push", image)
	leader := w.leaderOtherThan(nil)
	for _, gate := range []*requestGate{building, pushing} {
		w.WaitUntil("the engine's request", gate.isReached.Load)
		w.killNode(leader)
		leader = w.leaderOtherThan(leader)
		close(gate.opened)
	}
	a := build.wait()
	ref, err := name.ParseReference(image, name.Insecure)
	w.Must(err)
	pushed, err := remote.Head(ref)
	w.Must(err)
	if a.Code != 0 || !strings.Contains(a.Err, "/app@"+pushed.Digest.String()) || strings.Count(a.Out, "\nPushed ") != 1 {
		t.Errorf("exit code %d, and the registry has %s\n%s%s", a.Code, pushed.Digest, a.Err, a.Out)
	}
	if job := w.jobsOf("images")[0]; len(w.job(job.Id).Attempts) != 1 {
		t.Errorf("more than one attempt: %v", w.job(job.Id))
	}
}
