//go:build linux

package docker_test

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/supervise"
)

const (
	updatedCheckout  = "Updated the checkout"
	replacedCheckout = "Making a new checkout"
)

// contextReader is an engine that only reads its contexts.
type contextReader struct {
	docker.Engine
	files map[string]string // the owner, mode and digest of everything in the last one
	times map[string]int64  // of its regular files
	key   string
}

func (*contextReader) Ping(context.Context) error { return nil }
func (*contextReader) Dir() string                { return "" }
func (*contextReader) PushesInBuild() bool        { return false }

func (*contextReader) PlanRemoval(docker.Request) func(context.Context) error {
	return func(context.Context) error { return nil }
}

func (e *contextReader) Build(_ context.Context, r docker.Request, _ io.Writer) error {
	root, err := os.OpenRoot(r.Context)
	if err != nil {
		return err
	}
	defer root.Close()
	disk := tree.NewCursor(root)
	defer disk.Close()
	e.files, e.times, e.key = map[string]string{}, map[string]int64{}, r.ContextKey
	return tree.Walk(root, func(_ tree.Dir, name string, _ tree.Stat) error {
		f, stat, err := disk.Describe(name)
		e.files[name] = fmt.Sprintf("%d %s %.4x", stat.UID, stat.Mode, f.Digest)
		if f.Type == tree.Regular {
			e.times[name] = f.Time
		}
		return err
	})
}

// keptFixture compares the contexts of a worker that keeps its checkouts with fresh ones.
type keptFixture struct {
	*project
	engine  *contextReader
	cluster *jobfilestest.Cluster
	worker  *jobfilestest.Worker
	store   string
	seen    map[string]string // the content that each key, name and time has had
	fresh   int               // builds so far
}

func newKeptFixture(t *testing.T) *keptFixture {
	k := &keptFixture{engine: &contextReader{}, cluster: &jobfilestest.Cluster{}, store: t.TempDir(), seen: map[string]string{}}
	b := newFixture(t, func(*fixture) docker.Engine { return k.engine })
	for _, dir := range []string{b.dir, filepath.Dir(b.dir)} {
		testenv.Must(t, os.Chmod(dir, 0o711))
	}
	b.config.JobUser = &supervise.User{Name: "nobody", UID: 65534, GID: 65534} // who checks commits out
	k.project = b.withEngine(k.engine).newProject()
	k.worker = k.cluster.NewWorker(t, k.executor, k.store)
	return k
}

// buildAndCompare returns the log of a job, whose context must be like a fresh one.
func (k *keptFixture) buildAndCompare(spec *pb.JobSpec, texts ...string) string {
	k.Helper()
	k.fresh++
	stranger := *k.worker
	stranger.Scope = fmt.Sprint("stranger ", k.fresh)
	stranger.Run(spec).Want(jobfilestest.Succeeded, "")
	want := *k.engine
	log := k.worker.Run(spec).Want(jobfilestest.Succeeded, "", texts...).Log
	got := k.engine
	if !maps.Equal(got.files, want.files) {
		k.Fatalf("the context has %q, want %q\n%s", got.files, want.files, log)
	}
	for name, time := range got.times {
		version := fmt.Sprint(got.key, name, time)
		if cmp.Or(k.seen[version], got.files[name]) != got.files[name] {
			k.Fatalf("%s has had its time with other content\n%s", name, log)
		}
		k.seen[version] = got.files[name]
		for other := range got.times {
			if spec.Layers != nil && cmp.Compare(time, got.times[other]) != cmp.Compare(want.times[name], want.times[other]) {
				k.Fatalf("%s and %s have lost their order\n%s", name, other, log)
			}
		}
	}
	return log
}

// uploadSpec returns a job for the project's working tree.
func (p *project) uploadSpec(c *jobfilestest.Cluster, s *jobfilestest.Stack, job *pb.DockerJob) *pb.JobSpec {
	spec := specOf(nil, job)
	spec.Layers = c.UploadLayer(p, s, p.work)
	spec.Upload = spec.Layers.Files[0]
	return spec
}

// editRandomly puts a file, a link or nothing in the place of whatever has a name in src. Files have one size and few times.
func (p *project) editRandomly(random *rand.Rand) {
	names := []string{"a", "a/b", "a/b/c", "a.crlf", "a/id", "d/e.crlf", "d/f g\n", "Dockerfile"}
	top := filepath.Join(p.work, "src")
	name := filepath.Join(top, names[random.IntN(len(names))])
	for dir := filepath.Dir(name); dir != top; dir = filepath.Dir(dir) {
		if info, err := os.Lstat(dir); err == nil && !info.IsDir() {
			testenv.Must(p, os.Remove(dir))
		}
	}
	testenv.Must(p, os.MkdirAll(filepath.Dir(name), 0o755))
	testenv.Must(p, os.RemoveAll(name))
	switch kind := random.IntN(6); kind {
	case 0:
	case 1:
		testenv.Must(p, os.Symlink([]string{"d", "../d"}[random.IntN(2)], name))
	default:
		testenv.Must(p, os.WriteFile(name, fmt.Appendln(nil, "$Id$", random.IntN(2)), []os.FileMode{0o644, 0o755}[kind/5]))
		testenv.Must(p, os.Chtimes(name, time.Time{}, time.Unix(1e9+random.Int64N(3), 0)))
	}
}

func TestUpdatedCheckoutEqualsNewOne(t *testing.T) {
	outside := pathJob("build/Dockerfile")
	for seed, job := range []*pb.DockerJob{outside, inlineJob(historyDockerfile)} {
		job.Dir = "src"
		k, random := newKeptFixture(t), rand.New(rand.NewPCG(uint64(seed), 0))
		k.commit(map[string]string{"build/Dockerfile": historyDockerfile, ".gitattributes": "*.crlf eol=crlf\n", "src/.gitattributes": "id ident\n"})
		var commits, uploads []*pb.JobSpec
		var stack jobfilestest.Stack
		for round := range 7 {
			for range 5 {
				k.editRandomly(random)
			}
			if round == 4 {
				stack = jobfilestest.Stack{}
			}
			commits = append(commits, specOf(k.commit(nil), job))
			uploads = append(uploads, k.uploadSpec(k.cluster, &stack, job))
		}
		for _, history := range [][]*pb.JobSpec{commits, uploads} {
			k.buildAndCompare(history[0])
			for _, spec := range slices.Concat(history[1:], []*pb.JobSpec{history[2], history[5]}) {
				k.buildAndCompare(spec, updatedCheckout)
			}
			k.buildAndCompare(history[5], reusedCheckout)
			k.buildAndCompare(history[5], reusedCheckout)
		}
	}
}

func TestKeptCheckoutIsReplacedInDoubt(t *testing.T) {
	k, job := newKeptFixture(t), pathJob("Dockerfile")
	k.buildAndCompare(specOf(k.commit(map[string]string{"Dockerfile": historyDockerfile, "dir/a": "1\n", "dir/b": "1\n"}), job))
	for name, content := range map[string]string{"dir/.gitattributes": "a eol=crlf\n", "Dockerfile": historyDockerfile + "\n", "Cargo.toml": ""} {
		k.buildAndCompare(specOf(k.commit(map[string]string{name: content}), job), replacedCheckout, name)
	}

	spec := specOf(k.commit(nil), job)
	k.buildAndCompare(spec, updatedCheckout)
	for _, script := range []string{"rm dir/b", "touch dir/c", "touch c", "chmod 700 dir", "cp -p dir/b ../old; echo 2 >dir/b; touch -r ../old dir/b"} {
		kept, err := filepath.Glob(filepath.Join(k.store, "*", "tree"))
		testenv.Must(t, err)
		for _, dir := range kept {
			cmd := exec.Command("sh", "-c", script)
			cmd.Dir = dir
			_ = cmd.Run() // the strangers' checkouts differ
		}
		k.buildAndCompare(spec, replacedCheckout, "altered")
	}

	module := k.newProject()
	module.commit(map[string]string{"file": "1"})
	k.git("submodule", "--quiet", "add", "-b", "main", module.url, "module")
	k.buildAndCompare(specOf(k.commit(nil), job), replacedCheckout)
	k.buildAndCompare(specOf(k.commit(map[string]string{"dir/a": "2\n"}), job), updatedCheckout)
	module.commit(map[string]string{"file": "2"})
	k.git("submodule", "--quiet", "update", "--remote")
	k.buildAndCompare(specOf(k.commit(nil), job), replacedCheckout, `"module" has changed`)

	merge := k.commit(map[string]string{"dir/a": "3\n"})
	merge.Commits = append(merge.Commits, spec.Git.Commits...)
	k.buildAndCompare(specOf(merge, job), replacedCheckout)
	k.buildAndCompare(specOf(merge, job), reusedCheckout)
}

// A context that only the job's own Dockerfile would keep from being empty is gone, as in a new checkout.
func TestUpdateRemovesEmptyContext(t *testing.T) {
	k, job := newKeptFixture(t), inlineJob(historyDockerfile)
	job.Dir = "src"
	k.buildAndCompare(specOf(k.commit(map[string]string{"src/a": "", "b": ""}), job))
	k.git("rm", "--quiet", "src/a")
	if r := k.worker.Run(specOf(k.commit(nil), job)).Want(jobfilestest.Failed, ""); !strings.Contains(r.GetMessage(), "does not exist") {
		t.Error(r.Outcome)
	}
}
