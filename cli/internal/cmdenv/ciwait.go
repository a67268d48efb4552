package cmdenv

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
)

const (
	waitNoticeDelay    = 10 * time.Second // a shorter wait is shown only in the collapsed section
	waitReportInterval = time.Minute
)

// ciWait tracks a job's wait in the queue, so that the CI log can report it.
type ciWait struct {
	mu        sync.Mutex
	text      string
	begun     time.Time
	timer     *time.Timer // nil: the job is not waiting
	hasNotice bool        // the notice was sent; a job gets only one, since a CI run's page shows only a few
}

// ReportWaiting records what the job waits for. After waitNoticeDelay, the CI run's page gets a
// notice, and from then on the log gets a visible line each minute.
func (c *ciLog) ReportWaiting(text string) {
	if c == nil || c.job == "" {
		return
	}
	w := &c.wait
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text = ui.Clean(text)
	if w.timer == nil {
		w.begun = time.Now()
		w.timer = time.AfterFunc(waitNoticeDelay, c.printWaiting)
	}
}

// EndWaiting stops the reports that ReportWaiting started. No report is written after it returns.
func (c *ciLog) EndWaiting() {
	if c == nil {
		return
	}
	w := &c.wait
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

func (c *ciLog) printWaiting() {
	w := &c.wait
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return
	}
	w.timer.Reset(waitReportInterval)
	text := fmt.Sprintf("after %v, %s", time.Since(w.begun).Round(time.Second), w.text)
	if !w.hasNotice {
		w.hasNotice = true
		c.endSection()
		if c.system.notice != nil {
			c.system.notice(c, text)
		}
		c.beginSection(c.job+": waiting", true)
	}
	c.writeCommand("weir: %s", text)
}

func noticeGitHub(c *ciLog, text string) {
	c.writeCommand("::notice title=%s::%s", c.job, escapeForGitHub(text))
}

func noticeBuildkite(c *ciLog, text string) {
	annotateBuildkite(c, "info", strings.ReplaceAll(c.job, " ", "-")+"-waiting", c.job, text)
}
