//go:build linux

package cachetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
)

// build holds everything that determines a job's result. In the integer fields, 0 means "none".
type build struct {
	revision revision
	image    string // the image to build in; empty for the host
	input    int    // content of src/input.txt, which comes from another job's artifacts
	patch    int    // the job writes this to src/common.txt before it builds
	// template is the content of src/common.def, from which make regenerates src/common.txt. Only
	// uploads have it.
	template int
}

// The ways in which a job can end after writing only half of its outputs.
const (
	endFailed    = "fail"
	endCancelled = "wait"
)

// plan describes a job.
type plan struct {
	build
	worker   int // index of the worker, 0 or 1
	isUpload bool
	branch   string        // empty for main
	ending   string        // endFailed or endCancelled; empty to let the build finish
	clock    time.Duration // how far in the future the job dates its outputs
	pause    time.Duration // how long the job sleeps before it builds
	overlaps bool          // other jobs run at the same time
}

// isOrdinary reports whether the job leaves its cache in the same state as an incremental local
// build would.
func (p plan) isOrdinary() bool {
	return !p.revision.broken && p.patch == 0 && p.template == 0 && p.ending == "" && p.clock == 0 && !p.overlaps
}

func (p plan) String() string {
	words := []string{p.revision.String()}
	add := func(applies bool, word ...any) {
		if applies {
			words = append(words, strings.TrimSpace(fmt.Sprintln(word...)))
		}
	}
	add(p.branch != "", "on branch", p.branch)
	add(p.isUpload, "uploaded")
	add(p.image != "", "image", p.image)
	add(p.input != 0, "input", p.input)
	add(p.patch != 0, "patches common to", p.patch)
	add(p.template != 0, "generates common from", p.template)
	add(p.ending == endFailed, "fails with half-written outputs")
	add(p.ending == endCancelled, "is cancelled with half-written outputs")
	add(p.clock != 0, "clock off by", p.clock)
	add(p.overlaps, "overlaps")
	return strings.Join(words, ", ")
}

// writeSources writes a build's source files, except src/input.txt, into a working tree.
func (c *cluster) writeSources(tree *workingTree, b build) {
	c.t.Helper()
	all := b.revision.listFiles(c.tool)
	if b.template != 0 {
		all["src/common.def"] = fmt.Sprintln(b.template)
	}
	tree.updateFiles(c.t, all)
	if b.template != 0 {
		testenv.Must(c.t, os.Chtimes(filepath.Join(tree.dir, "src/common.txt"), time.Time{}, time.Now().Add(-24*time.Hour)))
	}
}

// job is a running weir submit process, which follows its job to the end.
type job struct {
	plan
	id      string
	ranOn   *worker
	cmd     *exec.Cmd
	logFile string
	done    chan struct{}
}

var (
	jobLine       = regexp.MustCompile(`(?m)^weir: job (\d+)\b.*\n`)
	directoryLine = regexp.MustCompile(`(?m)^directory: (.+)`)
	branchesLine  = regexp.MustCompile(`(?m)^branches: (.+)`)
	resultLine    = regexp.MustCompile(`(?m)^result: (.+)`)
)

// findValue returns the first capture group of the first match of pattern in log, or "".
func findValue(pattern *regexp.Regexp, log string) string {
	if match := pattern.FindStringSubmatch(log); match != nil {
		return match[1]
	}
	return ""
}

func (j *job) readLog() string {
	text, _ := os.ReadFile(j.logFile) // startJob has created the file
	return string(text)
}

// startJob starts weir submit, and returns once the cluster has the job and its files.
func (h *history) startJob(p plan) *job {
	h.t.Helper()
	j := &job{plan: p, ranOn: h.workers[p.worker], logFile: h.Path(fmt.Sprint("job-log-", len(h.played))), done: make(chan struct{})}
	j.cmd = h.newSubmitCommand(p, "sh", "build.sh")
	log, err := os.Create(j.logFile)
	testenv.Must(h.t, err)
	defer log.Close()
	j.cmd.Stdout, j.cmd.Stderr = log, log
	testenv.Must(h.t, j.cmd.Start())
	h.commands.Go(func() {
		defer close(j.done)
		_ = j.cmd.Wait() // checkJob checks the exit code
	})
	h.played = append(h.played, j)
	j.id = findValue(jobLine, h.waitForOutput(j, jobLine))
	return j
}

// waitForOutput returns a job's log as soon as it matches a pattern.
func (h *history) waitForOutput(j *job, pattern *regexp.Regexp) string {
	h.t.Helper()
	testenv.WaitUntil(h.t, fmt.Sprintf("%q from the last job", pattern), func() bool { return syncs.IsClosed(j.done) || pattern.MatchString(j.readLog()) })
	log := j.readLog()
	if !pattern.MatchString(log) {
		h.failJob(j, "ended before it printed %q", pattern)
	}
	return log
}

// newSubmitCommand returns the weir submit that runs argv for a push of the plan's branch.
func (h *history) newSubmitCommand(p plan, argv ...string) *exec.Cmd {
	h.t.Helper()
	cmd := h.clientCommand(append(h.prepareSubmit(p), argv...)...)
	cmd.Env = append(cmd.Env, "GITHUB_ACTIONS=true", "GITHUB_EVENT_NAME=push", "GITHUB_SHA=", "GITHUB_REF=refs/heads/"+p.branch)
	return cmd
}

// prepareSubmit commits or writes a job's sources, and returns the arguments of weir before the command.
func (h *history) prepareSubmit(p plan) []string {
	h.t.Helper()
	args := []string{"submit", "--cache", "build", "--label", "name=" + h.workers[p.worker].Name, "--env", "PATH=" + systemPath}
	add := func(applies bool, flag string, value ...any) {
		if applies {
			args = append(args, flag, fmt.Sprint(value...))
		}
	}
	if p.isUpload {
		if h.uploads[p.image] == nil {
			h.uploads[p.image] = &workingTree{dir: h.Path("upload-"+p.image, "app")}
		}
		h.writeSources(h.uploads[p.image], p.build)
		args = append(args, "--upload", h.uploads[p.image].dir)
	} else {
		args = append(args, "--repo", h.gitURL, "--commit", h.commitRevision(p.revision))
	}
	add(p.branch != "", "--cache-branch", "main")
	add(p.image != "", "--image", h.registry, "/", p.image)
	add(p.input != 0, "--input", h.inputs[p.input])
	add(p.revision.broken, "--artifact", "build/result")
	return append(args, "--secret", "settings:"+h.writeSettings(p), "--")
}

// writeSettings returns a file with the variables for buildScript. With --env, each job would count as
// another command, and its sources would never get their old times.
func (h *history) writeSettings(p plan) string {
	h.t.Helper()
	text := []byte("# the job's variables\n")
	add := func(applies bool, name string, value any) {
		if applies {
			text = fmt.Appendf(text, "export %s=%v\n", name, value)
		}
	}
	add(p.branch != "", "BRANCH", p.branch)
	add(p.patch != 0, "PATCH", p.patch)
	add(p.ending != "", "ENDING", p.ending)
	add(p.clock != 0, "CLOCK", time.Now().Add(p.clock).Unix())
	add(p.pause != 0, "PAUSE", p.pause.Seconds())
	file := filepath.Join(h.t.TempDir(), "settings")
	testenv.Must(h.t, os.WriteFile(file, text, 0o600))
	return file
}

// makeInputs runs the jobs whose artifacts later jobs use as inputs. It runs first, so the inputs
// are older than all caches.
func (h *history) makeInputs() {
	h.t.Helper()
	for digit := 1; digit < len(h.inputs); digit++ {
		h.inputs[digit] = h.runWeir("submit", "--detach", "--wait-limit", "2m", "--label", "name="+h.workers[digit%2].Name, "--artifact", "src",
			"--", "sh", "-c", fmt.Sprintf("mkdir src && echo %d >src/input.txt", digit))
	}
	h.runWeir(append([]string{"job", "wait"}, h.inputs[1:]...)...)
}
