package executor

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// Limits on the list of processes in the log of a job that has reached its time limit.
const (
	maxListedProcesses = 50
	maxListedCommand   = 200 // characters
	maxListedDepth     = 10
	listTimeout        = 2 * time.Second
)

// processLog writes lists of processes to a job's log. It masks secrets itself, because its writer
// does not.
type processLog struct {
	to       io.Writer
	secrets  [][]byte
	announce func() // writes the line that comes before the first list
	listing  sync.WaitGroup

	mu       sync.Mutex
	isClosed bool
}

// writeList calls list and writes the processes to the log. It waits for list no longer than
// listTimeout, so as not to delay the end of the job.
func (l *processLog) writeList(list func() []proclist.Process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosed {
		return
	}
	l.announce()
	found := make(chan []proclist.Process, 1)
	l.listing.Go(func() { found <- list() })
	text := "The processes that were still running could not be listed in time\n"
	select {
	case processes := <-found:
		text = formatProcesses(processes, l.secrets)
	case <-time.After(listTimeout):
	}
	if text != "" {
		_, _ = io.WriteString(l.to, text) // a broken log is reported when its last line is written
	}
}

// awaitLateLists stops further listing, and waits for list calls that outlasted listTimeout. Call
// it after the job's processes have died.
func (l *processLog) awaitLateLists() {
	l.mu.Lock()
	l.isClosed = true
	l.mu.Unlock()
	l.listing.Wait()
}

// unusualStates are the states that may explain why a process hangs.
var unusualStates = map[string]string{"R": "running", "D": "waiting for I/O", "T": "stopped", "t": "stopped", "Z": "exited"}

func formatProcesses(processes []proclist.Process, secrets [][]byte) string {
	if len(processes) == 0 {
		return ""
	}
	var text strings.Builder
	text.WriteString(logtext.RunningProcesses + "\n")
	for _, p := range processes[:min(len(processes), maxListedProcesses)] {
		command := printableLine(mask.String(cmp.Or(p.Command, p.Name), secrets...))
		fmt.Fprintf(&text, "%7d  %s%s", p.PID, strings.Repeat("  ", min(p.Depth, maxListedDepth)), command)
		if state := unusualStates[p.State]; state != "" {
			fmt.Fprintf(&text, "  [%s]", state)
		}
		text.WriteByte('\n')
	}
	if more := len(processes) - maxListedProcesses; more > 0 {
		fmt.Fprintf(&text, "%7s  and %d more\n", "", more)
	}
	return text.String()
}

// printableLine shortens a command, and replaces the characters that a terminal would act on.
func printableLine(command string) string {
	line := []rune(strings.Map(func(r rune) rune {
		switch {
		case unicode.IsSpace(r):
			return ' '
		case !unicode.IsPrint(r):
			return '?'
		}
		return r
	}, command))
	if len(line) > maxListedCommand {
		return string(line[:maxListedCommand]) + verdict.Ellipsis
	}
	return string(line)
}
