//go:build linux

package docker_test

import (
	"archive/tar"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// historyDockerfile first puts another file of the same size where the context has "twin".
const historyDockerfile = "FROM scratch\nCOPY decoy /src/twin\nCOPY . /src/\n"

// contextVersion is a state of a project, as a commit and as an upload.
type contextVersion struct {
	git    *pb.GitContext
	upload *pb.UploadLayers
	image  map[string]string // the files that its image must have
}

func testShortHistory(b *fixture) { playRandomHistory(b, 3) }

func testLongHistory(b *fixture) { playRandomHistory(b, 20) }

func TestBuildKitWithLongHistory(t *testing.T) {
	testenv.ReleaseOnly(t)
	if runInSubprocess(t) {
		b, _ := buildkitFixture(t)
		testLongHistory(b)
	}
}

// Each pushed image has the files of its version, after edits that keep sizes and times, renames,
// changes of .dockerignore and returns to older versions, while two clients build at once.
func playRandomHistory(b *fixture, rounds int) {
	seed, err := strconv.ParseUint(os.Getenv("WEIR_HISTORY_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	b.Logf("WEIR_HISTORY_SEED=%d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	p, cluster := b.newProject(), new(jobfilestest.Cluster)
	one := cluster.NewWorker(b, b.executor, b.TempDir())
	other := *one
	other.Scope = "other"
	files := map[string]string{"a": "0", "b": "0", "c": "0", "decoy": "x", "twin": "y", "Dockerfile": historyDockerfile, ".dockerignore": "z"}
	var versions []contextVersion
	var stack jobfilestest.Stack
	var mu sync.Mutex
	wanted := map[string]map[string]string{} // by image
	build := func(w *jobfilestest.Worker, version contextVersion, isUpload bool) {
		image := fmt.Sprint("app/history:", rand.Uint64())
		spec := specOf(version.git, pathJob("Dockerfile"))
		spec.GetDocker().Push = b.registry.host + "/" + image
		if isUpload {
			spec.Git, spec.Upload, spec.Layers = nil, version.upload.Files[0], version.upload
		}
		w.Run(spec).Want(jobfilestest.Succeeded, "")
		mu.Lock()
		defer mu.Unlock()
		wanted[image] = version.image
	}
	for round := range rounds {
		newest := contextVersion{git: p.commit(files), image: describeImage(files)}
		for name := range files {
			testenv.Must(b, os.Chtimes(filepath.Join(p.work, name), time.Time{}, time.Unix(1e9+int64(name[0]%2), 0)))
		}
		newest.upload = cluster.UploadLayer(b, &stack, p.work)
		versions = append(versions, newest)
		older, another := versions[random.IntN(len(versions))], versions[random.IntN(len(versions))]
		isUpload := round%2 == 0
		var jobs sync.WaitGroup
		jobs.Go(func() { build(one, older, isUpload) })
		jobs.Go(func() { build(&other, another, isUpload) })
		jobs.Wait()
		// leave files in buildkitd that the next job could mistake for its own
		build(one, versions[max(0, round-1)], isUpload)
		build(one, newest, isUpload)
		for image, want := range wanted {
			if got := b.readImageDir(image, "src/"); !maps.Equal(got, want) {
				b.Fatalf("round %d: %s has %q, want %q", round, image, got, want)
			}
		}
		clear(wanted)
		files = p.changeRandomly(random, files)
	}
}

func specOf(git *pb.GitContext, job *pb.DockerJob) *pb.JobSpec {
	return &pb.JobSpec{Git: git, Kind: &pb.JobSpec_Docker{Docker: job}}
}

// changeRandomly edits one of the files whose names and contents have one byte each, and may change something else too.
func (p *project) changeRandomly(random *rand.Rand, before map[string]string) map[string]string {
	files := maps.Clone(before)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(files)), func(name string) bool { return len(name) > 1 })
	name := names[random.IntN(len(names))]
	files[name] = string('0' + (files[name][0]-'0'+1)%3)
	name = names[random.IntN(len(names))]
	switch random.IntN(3) {
	case 0:
		files[".dockerignore"] = name
	case 1:
		content := files[name]
		p.git("rm", "--quiet", name)
		delete(files, name)
		files[string(rune('a'+random.IntN(5)))] = content
	}
	return files
}

// describeImage returns the files that an image of historyDockerfile must have, as readImageDir does.
func describeImage(files map[string]string) map[string]string {
	image := map[string]string{}
	for name, content := range files {
		if name != files[".dockerignore"] {
			image[name] = "644 " + content
		}
	}
	return image
}

// readImageDir returns the modes and contents of the regular files below a directory of a pushed image, and the
// targets of its links.
func (b *fixture) readImageDir(image, dir string) map[string]string {
	b.Helper()
	img, err := remote.Image(b.registry.ref(b, image))
	testenv.Must(b, err)
	all := mutate.Extract(img)
	defer all.Close()
	files := map[string]string{}
	for archive := tar.NewReader(all); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return files
		}
		testenv.Must(b, err)
		name, ok := strings.CutPrefix(header.Name, dir)
		if ok && header.Typeflag == tar.TypeSymlink {
			files[name] = "->" + header.Linkname
		}
		if ok && header.Typeflag == tar.TypeReg {
			content, err := io.ReadAll(archive)
			testenv.Must(b, err)
			files[name] = fmt.Sprintf("%o %s", header.Mode, content)
		}
	}
}
