//go:build linux

package docker_test

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// historyDockerfile also lists the files that make would take for newer or older than another. A job's
// files all have one time, whatever the worker has built before.
const historyDockerfile = `FROM busybox
COPY . /src/
RUN cd /src; for a in *; do for b in *; do [ $a -nt $b ] && echo $a is newer than $b; done; done >/order; mv /order .
`

// contextVersion is a commit, and the files that it has.
type contextVersion struct {
	git   *pb.GitContext
	files map[string]string
}

// Each image has the files of its own commit, after edits that keep sizes, renames, changes of .dockerignore
// and returns to older commits, while two clients build at once.
func testRandomHistories(b *fixture) {
	seed := rand.Uint64()
	b.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	p := b.newProject()
	files := map[string]string{"a": "0", "b": "0", "c": "0", ".dockerignore": "z"}
	versions := []contextVersion{{p.commit(files), files}}
	for round := range 8 {
		versions = append(versions, p.commitRandomChange(random, versions[len(versions)-1].files))
		built := []contextVersion{versions[len(versions)-1], versions[random.IntN(len(versions))]}
		random.Shuffle(len(built), func(i, j int) { built[i], built[j] = built[j], built[i] })
		var jobs sync.WaitGroup
		image := func(client int) string { return fmt.Sprintf("app/history:%d-%d", round, client) }
		for client, version := range built {
			job := inlineJob(historyDockerfile)
			job.Push = b.registry.host + "/" + image(client)
			task := b.withScope(fmt.Sprint("client/", client)).task(version.git, job)
			jobs.Go(func() {
				var out bytes.Buffer
				if o, err := b.executor.Run(b.Context(), task, &out); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
					b.Errorf("%v, %v\n%s", o, err, &out)
				}
			})
		}
		jobs.Wait()
		for client, version := range built {
			want := maps.Clone(version.files)
			delete(want, want[".dockerignore"])
			want["Dockerfile"], want["order"] = historyDockerfile, ""
			if got := b.readImageDir(image(client), "src/"); !maps.Equal(got, want) {
				b.Fatalf("%s has %q, want %q", image(client), got, want)
			}
		}
	}
}

// commitRandomChange changes one of the files, whose contents have one byte each.
func (p *project) commitRandomChange(random *rand.Rand, before map[string]string) contextVersion {
	files := maps.Clone(before)
	names := slices.Sorted(maps.Keys(files))[1:] // without .dockerignore
	name := names[random.IntN(len(names))]
	switch random.IntN(4) {
	case 0:
		files[".dockerignore"] = name
	case 1:
		to := string(rune('a' + random.IntN(5)))
		p.git("rm", "--quiet", name)
		delete(files, name)
		files[to] = before[name]
	default:
		files[name] = fmt.Sprint(random.IntN(10))
	}
	return contextVersion{p.commit(files), files}
}

// readImageDir returns the regular files below a directory of an image.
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
		if name, ok := strings.CutPrefix(header.Name, dir); ok && header.Typeflag == tar.TypeReg {
			content, err := io.ReadAll(archive)
			testenv.Must(b, err)
			files[name] = string(content)
		}
	}
}
