package consoles

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/workerd/executor"
)

// The code in this file warns users at terminals before their job ends for a known reason: its time
// limit, or the worker's shutdown.

// timeLimitWarning is how long before a job's time limit its terminals are warned. If the limit is
// shorter than twice this, the warning comes halfway.
const timeLimitWarning = 5 * time.Minute

// AnnounceShutdown shows a line on all terminals, and on those that are opened later.
func (h *Hub) AnnounceShutdown(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.shutdownNotice != "" {
		return
	}
	h.shutdownNotice = line
	for _, job := range h.jobs {
		job.announceShutdown(line)
	}
}

func (j *Job) announceShutdown(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.shutdownNotice = line
	j.tellTerminals(line)
}

// tellTerminals shows a line to each process that has a terminal. The job's lock is held.
func (j *Job) tellTerminals(line string) {
	if isClosed(j.ended) {
		return
	}
	if j.command != nil && j.command.hasTerminal {
		j.command.showNotice(line)
	}
	for _, guest := range j.guests {
		if guest.hasTerminal {
			guest.showNotice(line)
		}
	}
}

// announceTimeLimit tells the user of a shell when it will end, and schedules a warning on all
// terminals. A limit of 0 means none.
func (j *Job) announceTimeLimit(limit time.Duration) {
	if limit <= 0 {
		return
	}
	j.deadline = time.Now().Add(limit)
	isToldByClient := j.spec.Reopens != 0 && j.spec.TimeLimitMs > 0
	hasTerminal := j.command != nil && j.command.hasTerminal
	if hasTerminal && executor.IsShell(j.spec) && !isToldByClient {
		j.command.showNotice(fmt.Sprintf("the shell ends after %s; --timeout changes that", formatDuration(limit)))
	}
	left := min(timeLimitWarning, limit/2)
	j.warning = time.AfterFunc(limit-left, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.tellTerminals(describeTimeLeft(left))
	})
}

// greetGuest shows a new terminal the time left and any shutdown notice. The job's lock is held.
func (j *Job) greetGuest(guest *process) {
	if guest.hasTerminal && !j.deadline.IsZero() {
		guest.showNotice(describeTimeLeft(time.Until(j.deadline)))
	}
	if guest.hasTerminal && j.shutdownNotice != "" {
		guest.showNotice(j.shutdownNotice)
	}
}

func describeTimeLeft(left time.Duration) string {
	return fmt.Sprintf("the job reaches its time limit in %s, and this terminal ends then", formatDuration(left))
}

// formatDuration formats d without trailing zero units, such as 1h or 4m30s.
func formatDuration(d time.Duration) string {
	text := max(d.Round(time.Second), time.Second).String()
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(text)
}
