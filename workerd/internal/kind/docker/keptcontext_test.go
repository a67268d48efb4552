//go:build linux

package docker_test

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

const (
	reusedCheckout = "Reusing the checkout"
	keptTimes      = "files count as changed"
	// compareTimes is a step that prints how two files' times compare, to the nanosecond.
	compareTimes = `cd /src; [ "$(stat -c %y gen)" = "$(stat -c %y source)" ] && echo times-equal || echo times-differ`
)

// mustBuildWith runs a job that must succeed. Its log must have the texts, but not those that begin with "!".
func (b *fixture) mustBuildWith(w *jobfilestest.Worker, spec *pb.JobSpec, texts ...string) {
	b.Helper()
	log := w.Run(spec).Want(jobfilestest.Succeeded, "").Log
	for _, text := range texts {
		text, isUnwanted := strings.CutPrefix(text, "!")
		if strings.Contains(log, text) == isUnwanted {
			b.Errorf("the log has %q: %t\n%s", text, isUnwanted, log)
		}
	}
}

// Only the same client goes on from an earlier build, and only if that has ended in good order.
func testKeptContext(b *fixture) {
	dir, p := b.TempDir(), b.newProject()
	w := new(jobfilestest.Cluster).NewWorker(b, b.executor, dir)
	job := inlineJob("FROM busybox\nCOPY . /src/\nARG PAUSE=0\nRUN cat /src/source; echo; echo begun; sleep $PAUSE\n")
	first := specOf(p.commit(map[string]string{"source": "first", "gen": "same"}), job)
	second := specOf(p.commit(map[string]string{"source": "other"}), job)
	b.mustBuildWith(w, first, "\nfirst\n", "!"+reusedCheckout, "!"+keptTimes)
	b.mustBuildWith(w, first, "\nfirst\n", reusedCheckout, "!Checking out")
	b.mustBuildWith(w, second, "\nother\n", updatedCheckout, "!Checking out", "1 of 3 "+keptTimes)

	stranger := *w
	stranger.Scope = "stranger"
	b.mustBuildWith(&stranger, second, "!"+reusedCheckout, "!"+keptTimes)

	job.BuildArgs = []*pb.EnvVar{{Name: "PAUSE", Value: "1000"}}
	w.RunUntil(second, "begun", func(stop context.CancelCauseFunc) { stop(executor.ErrCancelled) }).Want(jobfilestest.Cancelled, "", reusedCheckout)
	job.BuildArgs = nil
	b.mustBuildWith(w, second, "!"+reusedCheckout, "!"+keptTimes)

	if err := w.Prune(b.Context(), 0, func() bool { return false }); err != nil {
		b.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) > 0 {
		b.Errorf("left after pruning: %q, %v", left, err)
	}
}

// A changed source is not newer than a committed file that make could generate from it, and no source is older
// than the outputs in a cache mount.
func testStepsThatReadTimes(b *fixture) {
	w := new(jobfilestest.Cluster).NewWorker(b, b.executor, b.TempDir())
	p, job := b.newProject(), inlineJob("FROM busybox\nCOPY . /src/\nRUN "+compareTimes+"\n")
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"source": "1", "gen": "1"}), job), "\ntimes-equal\n")
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"source": "2"}), job), "\ntimes-differ\n")
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"Makefile": "gen: source"}), job), "\ntimes-equal\n")
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"source": "3"}), job), "\ntimes-equal\n")

	job = inlineJob("FROM busybox\nCOPY . /src/\nRUN --mount=type=cache,target=/out true\n")
	spec := specOf(b.newProject().commit(map[string]string{"source": "4"}), job)
	b.mustBuildWith(w, spec)
	b.mustBuildWith(w, spec, "!"+reusedCheckout, "!"+keptTimes)

	base := inlineJob("FROM busybox\nONBUILD RUN --mount=type=cache,target=/out true\n")
	base.Push = b.registry.host + "/app/onbuild:1"
	b.mustBuild(nil, base)
	spec = specOf(spec.Git, inlineJob("FROM "+base.Push+"\nCOPY . /src/\n"))
	b.mustBuildWith(w, spec)
	b.mustBuildWith(w, spec, "!"+reusedCheckout, "!"+keptTimes)
}

// A base image may have outputs that were built from other sources after the last job. No source is older than those.
func testBaseWithOutputs(b *fixture) {
	w := new(jobfilestest.Cluster).NewWorker(b, b.executor, b.TempDir())
	base := inlineJob("FROM busybox\nRUN echo none >/output; touch -d 2001-01-01 /output\n")
	base.Push = b.registry.host + "/app/prebuilt:1"
	b.mustBuild(nil, base)
	p := b.newProject()
	job := inlineJob("ARG BASE\nFROM $BASE\nCOPY source /\nRUN if [ /source -nt /output ]; then cp /source /output; fi; cat /output\n")
	job.BuildArgs = []*pb.EnvVar{{Name: "BASE", Value: base.Push}}
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"Cargo.toml": "", "source": "branch\n"}), job), "\nbranch\n")

	base = inlineJob("FROM busybox\nRUN echo main >/output; sleep 1\n") // the shell compares whole seconds
	base.Push = b.registry.host + "/app/prebuilt:2"
	b.mustBuild(nil, base)
	job.BuildArgs[0].Value = base.Push
	b.mustBuildWith(w, specOf(p.commit(map[string]string{"README": "new"}), job), "\nbranch\n")
}

// BuildKit does not update its checksum of a directory whose mode has changed. Only inputs have other modes than git's.
func testDirectoryModes(b *fixture) {
	w := new(jobfilestest.Cluster).NewWorker(b, b.executor, b.TempDir())
	for _, mode := range []string{"700", "755"} {
		producer := specOf(nil, inlineJob("FROM busybox\nRUN mkdir -m "+mode+" /out; echo same >/out/file\n"))
		producer.Artifacts = []string{"out"}
		consumer := specOf(nil, inlineJob("FROM busybox\nCOPY . /src/\nRUN stat -c %a /src/out\n"))
		consumer.Inputs = []uint64{w.Run(producer).Want(jobfilestest.Succeeded, "out/file=same").Job}
		b.mustBuildWith(w, consumer, "\n"+mode+"\n")
	}
}
