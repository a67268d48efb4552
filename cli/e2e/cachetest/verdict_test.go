//go:build linux

package cachetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
)

// checkJob waits for a job, and compares it with local builds of the same sources.
func (h *history) checkJob(j *job) {
	h.t.Helper()
	testenv.WaitUntil(h.t, "the end of job "+j.id, func() bool { return syncs.IsClosed(j.done) })
	log, wantCode := j.readLog(), 0
	switch {
	case j.ending == endCancelled:
		wantCode = 5
	case j.ending == endFailed || j.revision.broken:
		wantCode = 1
	}
	got, want := findValue(resultLine, log), h.buildClean(j.build)
	if code := j.cmd.ProcessState.ExitCode(); got != want || code != wantCode {
		h.failJob(j, "has exit code %d and the result %q\na clean build has exit code %d and the result %q", code, got, wantCode, want)
	}
	if seen := findValue(branchesLine, log); seen != j.branch {
		h.failJob(j, "has the files of the branches %q", seen)
	}
	if j.revision.broken {
		// Ignore the error: the command fails if there are no artifacts.
		list, _ := h.clientCommand("job", "artifacts", j.id).CombinedOutput()
		if !strings.Contains(string(list), "has no artifacts") {
			h.failJob(j, "has built no result, but weir job artifacts says:\n%s", list)
		}
	}
	if *compareUnits {
		h.checkUnits(j, log)
	}
}

func (h *history) failJob(j *job, format string, args ...any) {
	h.t.Helper()
	fmt.Fprintf(h.t.Output(), "the log of job %s:\n%s\n", j.id, j.readLog())
	h.t.Fatalf("with -seed %d, job %s %s", *seed, j.id, fmt.Sprintf(format, args...))
}

// buildByHand runs the build script in a directory, and returns its output.
func (h *history) buildByHand(dir string, b build) string {
	h.t.Helper()
	cmd := exec.CommandContext(h.t.Context(), "sh", "build.sh")
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + systemPath, "HOME=" + h.Path("home"), "IMAGE=" + b.image}
	if b.patch != 0 {
		cmd.Env = append(cmd.Env, fmt.Sprint("PATCH=", b.patch))
	}
	out, err := cmd.CombinedOutput()
	if (err != nil) != b.revision.broken {
		h.t.Fatalf("the build by hand of %v: %v\n%s", plan{build: b}, err, out)
	}
	return string(out)
}

// buildClean returns the result of a build in a new directory, or "" if it does not compile.
func (h *history) buildClean(b build) string {
	h.t.Helper()
	if _, isKnown := h.cleanResults[b]; !isKnown {
		tree := workingTree{dir: h.Path("clean")}
		h.writeSources(&tree, b)
		testenv.Must(h.t, os.WriteFile(filepath.Join(tree.dir, "src/input.txt"), fmt.Appendln(nil, b.input), 0o644))
		h.cleanResults[b] = findValue(resultLine, h.buildByHand(tree.dir, b))
		testenv.Must(h.t, os.RemoveAll(tree.dir))
	}
	return h.cleanResults[b]
}

// cacheID identifies a cache. Jobs that differ in any field use separate caches.
type cacheID struct {
	isUpload                 bool
	image, directory, branch string
}

// keptDirectory is a local directory in which the test repeats the ordinary jobs of one cache as
// incremental builds.
type keptDirectory struct {
	workingTree
	last *job // the last job that used the cache
	// isSaved means that the last change to the cache came from an ordinary job, so the worker
	// saves the cache.
	isSaved bool
	seenBy  map[*worker]bool // the workers that may have a copy of the cache
}

// checkUnits checks that a job compiled the same units as an incremental local build. It compares
// them only if both certainly started from the same state.
func (h *history) checkUnits(j *job, log string) {
	h.t.Helper()
	id := cacheID{j.isUpload, j.image, findValue(directoryLine, log), j.branch}
	if h.kept[id] == nil {
		h.kept[id] = &keptDirectory{workingTree: workingTree{dir: h.Path(fmt.Sprint("kept-", len(h.kept)))}, seenBy: map[*worker]bool{}}
	}
	kept, got := h.kept[id], h.tool.findCompiledUnits(log)
	start := h.findCertainStart(kept, j)
	kept.last, kept.seenBy[j.ranOn] = j, true
	kept.isSaved = j.isOrdinary() && (len(got) > 0 || (kept.isSaved && start != ""))
	if !j.isOrdinary() {
		return
	}
	all := j.revision.listFiles(h.tool)
	all["src/input.txt"] = fmt.Sprintln(j.input)
	kept.updateFiles(h.t, all)
	byHand := h.buildByHand(kept.dir, j.build)
	if findValue(resultLine, byHand) != h.buildClean(j.build) {
		h.t.Fatalf("the project does not tell its tool all dependencies: in a kept directory, %v gives\n%s", j.plan, byHand)
	}
	if start == "" {
		return
	}
	h.comparisons[start]++
	if want := h.tool.findCompiledUnits(byHand); !slices.Equal(got, want) {
		h.failJob(j, "has compiled %v on %s, and a build in a kept directory %v", got, start, want)
	}
}

const (
	onSameWorker = "the same worker"
	onNewWorker  = "a new worker"
)

// findCertainStart returns the reason why j must have started from the cache as the previous job
// left it. It returns "" if that is not certain.
func (h *history) findCertainStart(kept *keptDirectory, j *job) string {
	last := kept.last
	switch {
	case last == nil || !last.isOrdinary() || !j.isOrdinary():
		return ""
	case j.isUpload && (h.findUploadBefore(j) != last || (last.input != 0 && j.input == 0)):
		// An upload keeps the order of its files' modification times, and here an unchanged file
		// may be newer than a changed one.
		return ""
	case j.branch != "" && !startsFromBranchCopy(j.readLog()): // playMovingMain checks such jobs
		return ""
	case j.branch != "" && len(h.tool.findCompiledUnits(last.readLog())) == 0: // it may have left no copy
		return ""
	case j.ranOn == last.ranOn:
		return onSameWorker
	case j.branch == "" && kept.isSaved && last.ranOn.hasExited() && !kept.seenBy[j.ranOn]:
		return onNewWorker
	}
	return ""
}

// findUploadBefore returns the latest job before j that uploaded the same directory, or nil.
func (h *history) findUploadBefore(j *job) *job {
	for _, other := range slices.Backward(h.played[:slices.Index(h.played, j)]) {
		if other.isUpload && other.image == j.image {
			return other
		}
	}
	return nil
}
