//go:build linux

package clustersim

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

const (
	cacheDir       = "cache"
	artifactPrefix = "artifact-"
	// filesVariable lists the files that a build must find in its checkout.
	filesVariable = "FILES"
)

func artifactOf(lease uint64) string { return fmt.Sprint(artifactPrefix, lease) }

// addFiles gives a job a source, and perhaps an input, a cache and an artifact.
func (l *clusterLevel) addFiles(spec *pb.JobSpec, d *dice) *source {
	s := l.commitChange(d)
	expected := slices.Clone(s.names)
	switch earlier := l.listJobsWithArtifacts(); {
	case len(earlier) > 0 && d.chance(0.3):
		input := pick(d, earlier...)
		spec.Inputs = []uint64{uint64(input.id)}
		expected = append(expected, artifactOf(input.lastLease()))
	case spec.Concurrency == nil && !spec.AtMostOnce:
		spec.Artifacts = []string{artifactPrefix + "*"}
	}
	if d.chance(0.6) {
		spec.Caches = []string{cacheDir}
		spec.CacheHint = "project"
	}
	slices.Sort(expected)
	expectFiles(spec, expected)
	return s
}

func expectFiles(spec *pb.JobSpec, names []string) {
	spec.GetCommand().Env = []*pb.EnvVar{{Name: filesVariable, Value: strings.Join(names, " ")}}
}

func (l *clusterLevel) listJobsWithArtifacts() []*job {
	return slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool { return j.result.GetArtifacts() == nil })
}

// checkCheckout checks that a build has exactly its own files, and a cache as some successful build has left it.
func (b builder) checkCheckout(task executor.Task, checkout string) {
	record := b.account.record
	expected := task.Spec.GetCommand().Env[0].Value
	if found := strings.Join(b.checkFilesIn(checkout), " "); found != expected {
		record.report("wrong-files", "job %s has %s, and not %s", task.Job, found, expected)
	}
	if len(task.Spec.Caches) == 0 {
		return
	}
	cached := b.checkFilesIn(filepath.Join(checkout, cacheDir))
	if len(cached) == 0 {
		return
	}
	var lease uint64
	_, err := fmt.Sscanf(cached[0], "%d.a", &lease)
	maker, _ := b.account.findBuild(fsm.LeaseID(lease))
	if err != nil || !slices.Equal(cached, cachedFilesOf(lease)) || maker.exit != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		record.report("wrong-cache", "job %s has %s, of a build with %v", task.Job, cached, maker.exit)
	}
	if maker.on != b.on {
		record.count("restored-caches")
	}
}

// checkFilesIn checks the content of the files in a directory, and returns their names.
func (b builder) checkFilesIn(dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	must(err)
	for _, entry := range entries {
		if entry.IsDir() {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		must(err)
		if !bytes.Equal(content, contentOf(entry.Name())) {
			b.account.record.report("wrong-bytes", "%s in %s", entry.Name(), dir)
		}
		names = append(names, entry.Name())
	}
	return names
}

func cachedFilesOf(lease uint64) []string {
	return []string{fmt.Sprint(lease, ".a"), fmt.Sprint(lease, ".b")}
}

// writeOutputs writes a build's artifact, and replaces what is in its cache.
func writeOutputs(task executor.Task, checkout string) {
	writeFile(checkout, artifactOf(task.Lease))
	if len(task.Spec.Caches) == 0 {
		return
	}
	cache := filepath.Join(checkout, cacheDir)
	must(os.RemoveAll(cache))
	must(os.Mkdir(cache, 0o755))
	for _, name := range cachedFilesOf(task.Lease) {
		writeFile(cache, name)
	}
	must(os.Chtimes(cache, time.Time{}, time.Now()))
}

// writeFile dates its file by the fake clock.
func writeFile(dir, name string) {
	file := filepath.Join(dir, name)
	must(os.WriteFile(file, contentOf(name), 0o644))
	must(os.Chtimes(file, time.Time{}, time.Now()))
}

// verifyArtifact checks that a job has the artifact of one lease's build, and no other.
func (l *clusterLevel) verifyArtifact(id fsm.JobID, lease uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), settleLimit)
	defer cancel()
	var all bytes.Buffer
	reader, err := l.admin.OpenArtifacts(ctx, uint64(id))
	if err == nil {
		err = reader.ReadFiles(ctx, func(string) bool { return true }, func(_ *bundle.Entry, content io.Reader) error {
			_, err := all.ReadFrom(content)
			return err
		})
	}
	switch {
	case err != nil:
		l.w.report("artifact-lost", "job %v: %v", id, err)
	case !bytes.Equal(all.Bytes(), contentOf(artifactOf(lease))):
		l.w.report("wrong-artifact", "job %v has %d bytes that lease %d has not written", id, all.Len(), lease)
	}
	l.w.count("artifacts-read")
}

// exitOf returns the kind of an outcome. At the limit for stored files, a job fails although its build has succeeded.
func (l *clusterLevel) exitOf(o *pb.Outcome) pb.OutcomeKind {
	if l.w.namesStorageLimit(o.Message) && o.Kind == pb.OutcomeKind_OUTCOME_FAILED && o.ExitCode == 0 {
		return pb.OutcomeKind_OUTCOME_SUCCEEDED
	}
	return o.Kind
}

func (s settings) namesStorageLimit(message string) bool {
	return s.storageLimit > 0 && strings.Contains(message, "--max-stored-per-client")
}
