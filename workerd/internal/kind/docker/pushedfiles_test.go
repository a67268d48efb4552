//go:build linux

package docker_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// These tests read the pushed layers, since a RUN step can see files that a layer lacks.

// mustPush runs a job, and compares the directory /app of its pushed image with want, in the form of readImageDir.
func (b *fixture) mustPush(w *jobfilestest.Worker, spec *pb.JobSpec, want map[string]string) {
	b.Helper()
	image := fmt.Sprint("app/files:", b.nextLease())
	spec.GetDocker().Push = b.registry.host + "/" + image
	log := w.Run(spec).Want(jobfilestest.Succeeded, "").Log
	if got := b.readImageDir(image, "app/"); !maps.Equal(got, want) {
		b.Errorf("pushed is %q, want %q\n%s", got, want, log)
	}
}

// uploadSpec returns a job for the project's working tree.
func (p *project) uploadSpec(c *jobfilestest.Cluster, job *pb.DockerJob) *pb.JobSpec {
	spec := specOf(nil, job)
	spec.Layers = c.UploadLayer(p, &jobfilestest.Stack{}, p.work)
	spec.Upload = spec.Layers.Files[0]
	return spec
}

// setTime sets the time of a file or link in the project's working tree.
func (p *project) setTime(name string, t time.Time) {
	p.Helper()
	at := unix.NsecToTimespec(t.UnixNano())
	testenv.Must(p, unix.UtimesNanoAt(unix.AT_FDCWD, filepath.Join(p.work, name), []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
}

// A file or link that replaces another of the same size reaches the image, and a generated file is as new as its source.
func testReplacedFiles(b *fixture) {
	const dockerfile = `FROM busybox
COPY base/ /app/
COPY prod/ /app/
COPY parser.* /src/
RUN mv /app/next /app/current && stat -c %y /src/* | uniq | wc -l >/app/times
`
	cluster, p := new(jobfilestest.Cluster), b.newProject()
	w := cluster.NewWorker(b, b.executor, b.TempDir())
	for _, source := range []string{"commit", "upload"} {
		// source goes into the files' contents, so that no layer is cached
		files := map[string]string{"base/conf": source + "=1", "prod/conf": source + "=0", "base/link": "->one", "prod/link": "->two",
			"base/current": "old", "base/next": "new", "parser.y": "the source", "parser.c": "generated from the source",
			"notes": "has the size of parser.c."}
		testenv.Must(b, os.RemoveAll(filepath.Join(p.work, "base")))
		testenv.Must(b, os.RemoveAll(filepath.Join(p.work, "prod")))
		spec := specOf(p.commit(files), inlineJob(dockerfile))
		if source == "upload" {
			for name := range files {
				p.setTime(name, time.Unix(1e9, 0)) // with a fraction, a plain build loses the replacements too
			}
			spec = p.uploadSpec(cluster, inlineJob(dockerfile))
		}
		b.mustPush(w, spec, map[string]string{"conf": "644 " + source + "=0", "link": "->two", "current": "644 new", "times": "644 1\n"})
	}
}

// Uploaded files keep their order and their whole seconds, also in a context below the top of the upload.
func testUploadTimes(b *fixture) {
	cluster, p := new(jobfilestest.Cluster), b.newProject()
	p.commit(map[string]string{"sub/a": "", "sub/b": "", "sub/c": "", "sub/d": ""})
	for name, t := range map[string]time.Time{"d": time.Unix(1e9, 0), "c": time.Unix(1e9, 5), "b": time.Unix(1e9+60, 0), "a": time.Unix(1e9+90, 5)} {
		p.setTime("sub/"+name, t)
	}
	job := inlineJob("FROM busybox\nCOPY ? /src/\nWORKDIR /src\n" +
		"RUN mkdir /app; stat -c '%y %n' * | sort | sed 's/.*\\.000000000 .* /whole-/; s/.* //' | xargs >/app/order\n")
	job.Dir = "sub"
	b.mustPush(cluster.NewWorker(b, b.executor, b.TempDir()), p.uploadSpec(cluster, job), map[string]string{"order": "644 whole-d c whole-b a\n"})
}

// updateOutput is a script that acts as make would, with the rule "/out/file: /src/source".
const updateOutput = `mkdir -p /app /out; if [ "$(stat -c %y /src/source)" \> "$(stat -c %y /out/file)" ]; then cp /src/source /out/file; fi; ` +
	`cp /out/file /app/`

// A source is newer than the output that another commit or working tree has left in a cache mount, even if it is the
// oldest of many uploaded files, or was in an earlier build.
func testOutputInCacheMount(b *fixture) {
	cluster, p := new(jobfilestest.Cluster), b.newProject()
	w := cluster.NewWorker(b, b.executor, b.TempDir())
	job := inlineJob("FROM busybox\nCOPY . /src/\nRUN --mount=type=cache,id=outputs,target=/out " + updateOutput + "\n")
	files := map[string]string{"source": "main"}
	for i := range 100 {
		files[fmt.Sprint("docs/", i)] = ""
	}
	b.mustPush(w, specOf(p.commit(files), job), map[string]string{"file": "644 main"})

	p.commit(map[string]string{"source": "tree"})
	for i := range 100 {
		p.setTime(fmt.Sprint("docs/", i), time.Unix(1e9+60*int64(i), 1))
	}
	p.setTime("source", time.Unix(1e8, 1)) // behind several whole seconds, it would be dated back
	b.mustPush(w, p.uploadSpec(cluster, job), map[string]string{"file": "644 tree"})

	b.mustPush(w, specOf(p.commit(map[string]string{"source": "main", "notes": "new"}), job), map[string]string{"file": "644 main"})
}

// A source is newer than the outputs in a base image, even if it was in a build before that image was made.
func testOutputInBaseImage(b *fixture) {
	p, w := b.newProject(), new(jobfilestest.Cluster).NewWorker(b, b.executor, b.TempDir())
	job := inlineJob("ARG BASE=busybox\nFROM $BASE\nCOPY source /src/\nRUN " + updateOutput + "\n")
	b.mustPush(w, specOf(p.commit(map[string]string{"source": "branch"}), job), map[string]string{"file": "644 branch"})

	base := inlineJob("FROM busybox\nRUN mkdir /out; printf main >/out/file\n")
	base.Push = b.registry.host + "/app/prebuilt:1"
	b.mustBuild(nil, base)
	job.BuildArgs = []*pb.EnvVar{{Name: "BASE", Value: base.Push}}
	b.mustPush(w, specOf(p.commit(map[string]string{"notes": "new"}), job), map[string]string{"file": "644 branch"})
}

// BuildKit does not update its checksum of a directory whose mode has changed. Only inputs have other modes than git's.
func testDirectoryModes(b *fixture) {
	w := new(jobfilestest.Cluster).NewWorker(b, b.executor, b.TempDir())
	for _, mode := range []string{"700", "755"} {
		producer := specOf(nil, inlineJob("FROM busybox\nRUN mkdir -m "+mode+" /out; echo same >/out/file\n"))
		producer.Artifacts = []string{"out"}
		consumer := specOf(nil, inlineJob("FROM busybox\nCOPY . /src/\nRUN stat -c %a /src/out\n"))
		consumer.Inputs = []uint64{w.Run(producer).Want(jobfilestest.Succeeded, "out/file=same").Job}
		w.Run(consumer).Want(jobfilestest.Succeeded, "", "\n"+mode+"\n")
	}
}
