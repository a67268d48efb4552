//go:build linux

package obuilder_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/container/store/copystore"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestMain lets the test binary act as the supervisor of the processes that the tests start.
func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

// fixture is an engine of real parts: a store, runc, and a registry with busybox.
type fixture struct {
	*testing.T
	obuilder.Builder
	root    string
	store   container.Store
	sandbox *runc.Sandbox
	mirror  fetch.Mirror
	metrics *prometheus.Registry

	// These change what open opens. Both may be nil.
	configureSandbox func(*runc.Config)
	wrapStore        func(*overlay.Store) container.Store
}

var stores = map[string]func(root string) (container.Store, error){
	"overlay": func(root string) (container.Store, error) { return overlay.Open(root) },
	"copy":    func(root string) (container.Store, error) { return copystore.Open(root) },
}

// forEachStore runs a test on an engine with each store.
func forEachStore(t *testing.T, test func(*fixture)) {
	for kind := range stores {
		t.Run(kind, func(t *testing.T) { test(newFixture(t, kind)) })
	}
}

func newFixture(t *testing.T, kind string) *fixture {
	t.Helper()
	return newFixtureIn(t, kind, t.TempDir())
}

func newFixtureIn(t *testing.T, kind, root string) *fixture {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	b := &fixture{T: t, root: root, mirror: fetch.Mirror{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}}
	b.open(kind)
	t.Cleanup(b.close)
	return b
}

func (b *fixture) open(kind string) {
	b.Helper()
	var err error
	// The tests with overlayfs have the protections of --isolate, and those with copies do not.
	isolate := kind == "overlay" && overlay.ProbeRemap(b.root) == nil
	protections := runc.Protections{UserNamespace: isolate, Seccomp: isolate}
	config := runc.Config{Dir: filepath.Join(b.root, "sandbox"), Protections: protections}
	if b.configureSandbox != nil {
		b.configureSandbox(&config)
	}
	if b.sandbox, err = runc.Open(b.Context(), config); err != nil {
		b.Fatal(err)
	}
	if b.store, err = stores[kind](filepath.Join(b.root, "store")); err != nil {
		b.Fatal(err)
	}
	if layers, ok := b.store.(*overlay.Store); ok {
		b.sandbox.UseRemapper(layers)
		if b.wrapStore != nil {
			b.store = b.wrapStore(layers)
		}
	}
	b.metrics = prometheus.NewRegistry()
	b.Engine, err = engine.Open(engine.Config{Dir: b.root, Store: b.store, Sandbox: b.sandbox,
		Fetcher: fetch.New(fetch.Config{Mirrors: []fetch.Mirror{b.mirror}}), Metrics: b.metrics, MakesRoom: kind == "copy", Log: hclog.NewNullLogger()})
	if err != nil {
		b.Fatal(err)
	}
}

func (b *fixture) close() {
	b.Helper()
	if err := errors.Join(b.Close(), b.sandbox.Close(), b.store.Close()); err != nil {
		b.Error(err)
	}
	b.checkNothingLeft()
}

// reopen restarts a fixture that has the store overlay.
func (b *fixture) reopen() {
	b.Helper()
	b.close()
	b.open("overlay")
}

// checkNothingLeft checks that no draft, mount or container is left.
func (b *fixture) checkNothingLeft() {
	b.Helper()
	for _, dir := range []string{"store/work", "sandbox/state", "sandbox/bundles"} {
		left, err := os.ReadDir(filepath.Join(b.root, dir))
		if (err != nil && !errors.Is(err, os.ErrNotExist)) || len(left) != 0 {
			b.Errorf("left in %s: %v, %v", dir, left, err)
		}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil || strings.Contains(string(mounts), b.root+"/store") {
		b.Errorf("mounts are left: %v", err)
	}
}

// metricValue reads a metric. If it has a label, the label's value is needed too.
func (b *fixture) metricValue(name string, label ...string) int {
	b.Helper()
	families, err := b.metrics.Gather()
	if err != nil {
		b.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			hasLabel := len(m.GetLabel()) == 0 || slices.Contains(label, m.GetLabel()[0].GetValue())
			if f.GetName() == "weir_worker_obuilder_"+name && hasLabel {
				return int(m.GetCounter().GetValue())
			}
		}
	}
	b.Fatalf("no metric %s", name)
	return 0
}

func (b *fixture) parse(text string) *spec.Spec {
	b.Helper()
	s, err := spec.Parse(text)
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// busybox returns a spec that runs steps on the busybox image.
func busybox(steps string) string { return "((from busybox) (shell /bin/sh -c) " + steps + ")" }

// request returns a request that builds steps on the busybox image.
func (b *fixture) request(steps string) obuilder.Request {
	b.Helper()
	return obuilder.Request{Spec: b.parse(busybox(steps))}
}

// output is a log that can be read while it is written.
type output struct {
	mu      sync.Mutex
	text    bytes.Buffer
	changed chan struct{}
}

func newOutput() *output { return &output{changed: make(chan struct{}, 1)} }

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case o.changed <- struct{}{}:
	default:
	}
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// await waits until the output contains a text.
func (o *output) await(ctx context.Context, text string) error {
	for !strings.Contains(o.String(), text) {
		select {
		case <-o.changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// build runs a build that must succeed.
func (b *fixture) build(r obuilder.Request) (id, log string) {
	b.Helper()
	out := newOutput()
	id, err := b.Build(b.Context(), r, out)
	if err != nil {
		b.Fatalf("%v; log:\n%s", err, out)
	}
	return id, out.String()
}

// mustFail runs a build that must fail through its own fault.
func (b *fixture) mustFail(r obuilder.Request, says string) *jobfault.Failure {
	b.Helper()
	out := newOutput()
	_, err := b.Build(b.Context(), r, out)
	f, ok := errors.AsType[*jobfault.Failure](err)
	if !ok {
		b.Fatalf("%v; log:\n%s", err, out)
	}
	if !strings.Contains(f.Text, says) {
		b.Errorf("it failed with %q, want %q", f.Text, says)
	}
	return f
}

// writeFiles makes a directory with files; a name that ends with / is a directory,
// a content that begins with -> is a link.
func (b *fixture) writeFiles(files map[string]string) string {
	b.Helper()
	dir := b.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, ok := strings.CutPrefix(content, "->"); ok && err == nil {
			err = os.Symlink(target, path)
		} else if err == nil && strings.HasSuffix(name, "/") {
			err = os.MkdirAll(path, 0o755)
		} else if err == nil {
			err = os.WriteFile(path, []byte(content), 0o640)
		}
		if err != nil {
			b.Fatal(err)
		}
	}
	return dir
}

// runCommand runs a command in a new container.
func runCommand(ctx context.Context, e *engine.Engine, image string, command container.Command, out io.Writer) (container.Exit, error) {
	c, err := e.Prepare(ctx, engine.ImageRequest{Ref: image}, out)
	if err != nil {
		return container.Exit{}, err
	}
	command.Env = c.Environment(nil, nil)
	exit, err := c.Run(ctx, command, out)
	return exit, errors.Join(err, c.Close())
}
