package cmdenv

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/pb"
)

// ciLog formats weir's messages and the build's log for a CI system. It puts the messages before
// the build in a collapsed section, leaves the build's log expanded, and reports the cause of a
// failure on the CI run's summary page. All output goes to one stream, because CI systems
// interleave two streams in any order.
type ciLog struct {
	system     ciSystem
	now        func() time.Time
	job        string
	spec       *pb.JobSpec
	upload     string // the directory of --upload, if any
	mark       string // the random word that identifies the current section
	isOpen     bool   // the current section is expanded
	logStarted bool   // the build's log has begun
	Cause      string // one line that says why the job failed
	attempt    uint32
	finder     failure.Finder // searches the current attempt's log for the error
	wait       ciWait

	mu      sync.Mutex
	to      io.Writer
	midLine bool // the last line is incomplete
}

// ciSystem holds the log syntax of one CI system. The mark that its functions receive is a random
// word that no build can guess.
type ciSystem struct {
	Variable string                                        // environment variable that the system sets to "true"
	begin    func(c *ciLog, title, mark string, open bool) // begins a section of the log
	end      func(c *ciLog, mark string, open bool)
	fail     func(c *ciLog, title, text string, at failure.Excerpt)
	warn     func(c *ciLog, text string) // shows a warning in the log and on the run's page
	notice   func(c *ciLog, text string) // shows a notice on the run's page
	outputs  string                      // the variable that names the file of the step's outputs
}

// CISystems are the systems that --ci names.
var CISystems = map[string]ciSystem{
	"github": {
		Variable: "GITHUB_ACTIONS",
		begin:    beginGitHub,
		end:      endGitHub,
		fail:     failGitHub,
		warn:     warnGitHub,
		notice:   noticeGitHub,
		outputs:  "GITHUB_OUTPUT",
	},
	"gitlab":    {Variable: "GITLAB_CI", begin: beginGitLab, end: endGitLab},
	"buildkite": {Variable: "BUILDKITE", begin: beginBuildkite, fail: failBuildkite, warn: warnBuildkite, notice: noticeBuildkite},
}

var CINames = []string{"auto", "github", "gitlab", "buildkite", "none"}

// UseCI formats all further output for the named CI system, or for the detected one if name is
// "auto". If the job is detached, standard output is left alone, because it carries only the job's
// id.
func (e *Env) UseCI(name string, detached bool) error {
	if !detached && !slices.Contains(CINames, name) {
		return UsageError("unknown CI system %q: use %s", name, strings.Join(CINames, ", "))
	}
	for each, system := range CISystems {
		if name == each || (name == "auto" && os.Getenv(system.Variable) == "true") {
			e.CI = &ciLog{system: system, now: e.Now, to: e.Stderr}
			if !detached {
				e.CI.to = e.Stdout
				e.Stdout, e.Stderr = e.CI, e.CI
			}
			return nil
		}
	}
	return nil
}

// WarnOnRunPage shows a warning where people see it without opening the log, if the CI system has
// such a place. Call it before BeginJob or after FinishJob.
func (e *Env) WarnOnRunPage(text string) {
	if e.CI == nil || e.CI.system.warn == nil {
		e.PrintStatus("warning: %s", text)
		return
	}
	e.CI.system.warn(e.CI, text)
}

// SetStepOutput sets an output of the CI step, if the CI system has step outputs. value must be one line.
func (e *Env) SetStepOutput(name, value string) {
	if e.CI == nil || os.Getenv(e.CI.system.outputs) == "" {
		return
	}
	file, err := os.OpenFile(os.Getenv(e.CI.system.outputs), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err == nil {
		_, err = fmt.Fprintf(file, "%s=%s\n", name, value)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		e.WarnOnRunPage(fmt.Sprintf("The step does not get the output %q: %v", name, err))
	}
}

// Write implements io.Writer.
func (c *ciLog) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(p) > 0 {
		c.midLine = p[len(p)-1] != '\n'
	}
	return c.to.Write(p)
}

// writeCommand writes a command for the CI system on its own line.
func (c *ciLog) writeCommand(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.midLine {
		format = "\n" + format
	}
	c.midLine = false
	fmt.Fprintf(c.to, format+"\n", args...)
}

// BeginJob begins the section before the build's log.
func (c *ciLog) BeginJob(job uint64, spec *pb.JobSpec, upload string) {
	if c == nil {
		return
	}
	c.job = fmt.Sprintf("weir job %d", job)
	c.spec = spec
	c.upload = upload
	// An earlier job may have been replaced.
	c.logStarted = false
	c.attempt = 0
	c.beginSection(c.job, false)
}

func (c *ciLog) beginSection(title string, isOpen bool) {
	c.mark = strings.ToLower(rand.Text())
	c.isOpen = isOpen
	c.system.begin(c, title, c.mark, isOpen)
}

func (c *ciLog) endSection() {
	if c.system.end != nil {
		c.system.end(c, c.mark, c.isOpen)
	}
}

// RecordLog must be called with each piece of the build's log before it is written.
func (c *ciLog) RecordLog(d *pb.LogData) {
	if c == nil || len(d.Data) == 0 {
		return
	}
	c.EndWaiting()
	if !c.logStarted {
		c.endSection()
		c.logStarted = true
		c.beginSection(c.job+": log", true)
	}
	if d.Attempt != c.attempt {
		c.attempt = d.Attempt
		c.finder = failure.Finder{}
	}
	_, _ = c.finder.Write(d.Data)
}

// FinishJob closes the last section. If err, the command's error, is a failure, it also reports the
// cause to the CI system.
func (c *ciLog) FinishJob(err error) {
	if c == nil || c.job == "" {
		return
	}
	c.EndWaiting()
	c.endSection()
	if err == nil || ExitCode(err) == ExitCancelled || c.system.fail == nil {
		return
	}
	if c.Cause == "" {
		c.Cause = ErrorMessage(err)
	}
	excerpt := c.finder.Excerpt()
	c.system.fail(c, c.job, strings.Join(append([]string{c.Cause}, excerpt.Texts()...), "\n"), excerpt)
}

// beginGitHub begins a section on GitHub. GitHub reads workflow commands from every line of a log,
// so this turns them off before the build's output begins.
func beginGitHub(c *ciLog, title, mark string, open bool) {
	if !open {
		c.writeCommand("::group::%s", title)
	}
	c.writeCommand("::stop-commands::%s", mark)
}

func endGitHub(c *ciLog, mark string, open bool) {
	c.writeCommand("::%s::", mark)
	if !open {
		c.writeCommand("::endgroup::")
	}
}

func escapeForGitHub(text string) string {
	return strings.NewReplacer("%", "%25", "\r", "%0D", "\n", "%0A").Replace(text)
}

func warnGitHub(c *ciLog, text string) {
	c.writeCommand("::warning title=weir::%s", escapeForGitHub(text))
}

// failGitHub writes an error annotation. It names the source file only if that file is in the
// repository.
func failGitHub(c *ciLog, title, text string, at failure.Excerpt) {
	var checkout fs.FS
	if dir := cmp.Or(c.upload, os.Getenv("GITHUB_WORKSPACE")); dir != "" {
		checkout = os.DirFS(dir)
	}
	if file := at.RepositoryFile(c.spec, checkout); file != "" {
		file = strings.NewReplacer(":", "%3A", ",", "%2C").Replace(escapeForGitHub(file))
		title += fmt.Sprintf(",file=%s,line=%d", file, at.FileLine)
	}
	c.writeCommand("::error title=%s::%s", title, escapeForGitHub(text))
}

// beginGitLab begins a section on GitLab. The section's name contains the random mark, so a build
// cannot end the section.
func beginGitLab(c *ciLog, title, mark string, open bool) {
	options := "[collapsed=true]"
	if open {
		options = ""
	}
	c.writeCommand("\x1b[0Ksection_start:%d:weir_%s%s\r\x1b[0K%s", c.now().Unix(), mark, options, title)
}

func endGitLab(c *ciLog, mark string, _ bool) {
	c.writeCommand("\x1b[0Ksection_end:%d:weir_%s\r\x1b[0K", c.now().Unix(), mark)
}

func beginBuildkite(c *ciLog, title, _ string, open bool) {
	if open {
		c.writeCommand("+++ %s", title)
	} else {
		c.writeCommand("--- %s", title)
	}
}

func failBuildkite(c *ciLog, title, text string, _ failure.Excerpt) {
	annotateBuildkite(c, "error", strings.ReplaceAll(title, " ", "-"), title, text)
}

func warnBuildkite(c *ciLog, text string) {
	c.writeCommand("weir: warning: %s", text)
	annotateBuildkite(c, "warning", "weir-"+rand.Text(), "weir", text)
}

// annotateBuildkite annotates the build by running buildkite-agent, and replaces any earlier
// annotation with the same id. It indents the text so that Buildkite does not read it as Markdown.
func annotateBuildkite(c *ciLog, style, id, title, text string) {
	ctx, stop := context.WithTimeout(context.Background(), 10*time.Second)
	defer stop()
	cmd := exec.CommandContext(ctx, "buildkite-agent", "annotate", "--style", style, "--context", id)
	cmd.Stdin = strings.NewReader(title + "\n\n    " + strings.ReplaceAll(text, "\n", "\n    ") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		c.writeCommand("weir: could not annotate the build: buildkite-agent: %v %s", err, ui.Clip(string(out), 200))
	}
}
