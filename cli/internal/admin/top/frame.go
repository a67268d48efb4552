package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// minWidth is the narrowest frame; a narrower terminal cuts it off.
const minWidth = 80

// Frame renders a sample in at most height lines; 0 means no limit. The lists of pools, clients,
// workers and jobs share the lines below the heading. An item of a list may have several lines.
// A frame is one screen of weir top, and a Sample is the cluster's state that it shows.
func Frame(s Sample, width, height int) []string {
	width = max(width, minWidth)
	lines := headingLines(s)
	lists := [][]string{poolLines(s), workerLines(s, width), runningLines(s, width), queueLines(s, width)}
	if s.OwnJobsOnly {
		lists = slices.Delete(lists, 1, 2)
	}
	if clients := clientLines(s); len(clients) > 1 {
		lists = slices.Insert(lists, 1, clients)
	}
	share := make([]int, len(lists))
	for i, list := range lists {
		share[i] = countLines(list)
	}
	if height > 0 {
		share = divideLines(height-len(lines)-(len(lists)-1), lists) // subtract the empty lines between the lists
	}
	for i, list := range lists {
		if i > 0 {
			lines = append(lines, "")
		}
		for _, item := range truncateList(list, share[i]) {
			lines = append(lines, strings.Split(item, "\n")...)
		}
	}
	for i, line := range lines {
		lines[i] = clipLine(strings.TrimRight(ui.Clean(line), " "), width)
	}
	return lines
}

func countLines(list []string) int { return strings.Count(strings.Join(list, "\n"), "\n") + 1 }

// divideLines divides the available lines among the lists. Each list first gets enough lines to
// show one item, and no list gets more than it needs.
func divideLines(left int, lists [][]string) []int {
	share := make([]int, len(lists))
	minLines := make([]int, len(lists))
	maxLines := make([]int, len(lists))
	for i, list := range lists {
		maxLines[i] = countLines(list)
		// the column titles, one item and the "and N more" line
		minLines[i] = min(countLines(list[:min(len(list), 2)])+1, maxLines[i])
	}
	for _, needs := range [][]int{minLines, maxLines} {
		for left > 0 && !slices.Equal(share, needs) {
			for i := range needs {
				if share[i] < needs[i] && left > 0 {
					share[i]++
					left--
				}
			}
		}
	}
	return share
}

// truncateList cuts a list to n lines. The last line then says how many are missing.
func truncateList(list []string, n int) []string {
	if countLines(list) <= n {
		return list
	}
	if n <= 1 {
		return list[:max(n, 0)]
	}
	kept := 1
	for countLines(list[:kept+1]) < n {
		kept++
	}
	missing := len(list) - kept
	unlisted := 0
	// The list may already end with "and N more". Count those N in place of that line.
	if _, err := fmt.Sscanf(list[len(list)-1], moreFormat, &unlisted); err == nil {
		missing += unlisted - 1
	}
	return append(slices.Clone(list[:kept]), fmt.Sprintf(moreFormat, missing))
}

// moreFormat is the last line of a list that is not complete.
const moreFormat = "  and %d more"

func headingLines(s Sample) []string {
	leader := "none"
	well := 0
	for _, m := range s.Members {
		if m.Leader {
			leader = m.Name
		}
		if m.Health == "" || m.Health == statename.MemberHealthy {
			well++
		}
	}
	var waiting, running, slots int64
	var connected, known int32
	for _, p := range s.Pools {
		waiting += p.Queued
		running += p.Running
		slots += p.Slots
		connected += p.WorkersConnected
		known += p.WorkersKnown
	}
	lines := []string{
		fmt.Sprintf("weir top  %s   leader %s, %d of %s healthy",
			s.At.Format("15:04:05"), leader, well, ui.Count(len(s.Members), "node", "nodes")),
		fmt.Sprintf("%s waiting, %d running on %d of %s, %s", ui.Count(int(waiting), "job", "jobs"),
			running, connected, ui.Count(int(known), "worker", "workers"),
			ui.Count(int(slots), "slot", "slots")),
	}
	if s.OwnJobsOnly {
		lines = append(lines, "the lists have only your jobs and shared ones, the rates only yours")
	}
	if s.Err != nil {
		lines = append(lines, fmt.Sprintf("OUTDATED, from %s ago: %s", ui.Short(time.Since(s.At)), client.Message(s.Err)))
	}
	return append(lines, "")
}

func poolLines(s Sample) []string {
	lines := []string{fmt.Sprintf("%-16s %8s %8s %-21s %7s %7s %6s", "POOL", "WAITING", "RUNNING", "SLOTS", "START/m", "END/m", "FAIL/m")}
	for _, p := range s.Pools {
		r := s.Rates[p.Name]
		known := s.Rates != nil
		name := p.Name
		if p.Pause != nil {
			name += " (paused)"
		}
		lines = append(lines, fmt.Sprintf("%-16s %8d %8d %-21s %7s %7s %6s", ui.Clip(name, 16), p.Queued, p.Running,
			slotGauge(usedSlots(s, p), int(p.Slots)), perMinute(r.Started, known), perMinute(r.Ended, known), perMinute(r.Failed, known)))
	}
	if len(s.Pools) == 0 {
		lines = append(lines, "there are no pools; create one with weir pool create")
	}
	return lines
}

// clientLines lists the clients that have jobs.
func clientLines(s Sample) []string {
	const format = "%-22s %-14s %8v %8s %8s %9s"
	lines := []string{fmt.Sprintf(format, "CLIENT", "POOL", "WAITING", "SHARE", "HOLDS", "RECENTLY")}
	for _, p := range s.Pools {
		for _, h := range s.Queue[p.Name].GetShares() {
			if h.Waiting+h.Running > 0 {
				cells := ui.ShareCells(h)
				lines = append(lines, fmt.Sprintf(format, ui.Clip(h.Client, 22), ui.Clip(p.Name, 14), h.Waiting, cells[0], cells[1], cells[2]))
			}
		}
	}
	return lines
}

// usedSlots returns the number of a pool's slots in which jobs run. A paused worker's idle slots
// count as neither used nor free. A running job that is not in the sample counts as one slot.
func usedSlots(s Sample, p *pb.Pool) int {
	used := p.Running
	for _, j := range s.Running {
		if j.Pool == p.Name {
			used += int64(ui.SlotsOf(j)) - 1
		}
	}
	// If the pool and all its connected workers take jobs, each slot that is not free is used. That is exact.
	if !s.OwnJobsOnly && p.Pause == nil &&
		!slices.ContainsFunc(s.Workers, func(w *pb.Worker) bool {
			return w.Pool == p.Name && w.Connected && ui.WorkerState(w) != statename.WorkerReady
		}) {
		used = p.Slots - p.FreeSlots
	}
	return int(max(min(used, p.Slots), 0))
}

func perMinute(n float64, known bool) string {
	if !known {
		return "-"
	}
	return fmt.Sprintf("%.1f", n)
}

// slotGauge draws the used share of all slots, in at most gaugeWidth columns.
func slotGauge(used, all int) string {
	numbers := fmt.Sprintf("%d/%d", used, all)
	width := max(min(10, gaugeWidth-len(numbers)-len("[] ")), 0)
	full := 0
	if all > 0 {
		full = min((used*width+all-1)/all, width)
	}
	return fmt.Sprintf("[%s%s] %s", strings.Repeat("#", full), strings.Repeat(".", width-full), numbers)
}

const gaugeWidth = 21

func workerLines(s Sample, width int) []string {
	list := slices.Clone(s.Workers)
	slices.SortStableFunc(list, func(a, b *pb.Worker) int {
		return cmp.Or(-cmp.Compare(a.Running, b.Running), cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name))
	})
	lines := []string{fmt.Sprintf("%-22s %-14s %-14s %8s %6s %s", "WORKER", "POOL", "STATE", "SLOTS", "HEARD", "VERSION")}
	for _, w := range list {
		heard := "-"
		if w.Connected {
			heard = ui.Short(time.Duration(w.LastHeardMsAgo) * time.Millisecond)
		}
		lines = append(lines, fmt.Sprintf("%-22s %-14s %-14s %8s %6s %s", ui.Clip(w.Name, 22), ui.Clip(w.Pool, 14), ui.Clip(workerState(w), 14),
			ui.WorkerLoad(w), heard, ui.Clip(w.Version, width-69)))
	}
	return lines
}

func workerState(w *pb.Worker) string {
	if w.Pause != nil && w.State != statename.WorkerPaused {
		return w.State + ", paused"
	}
	return ui.WorkerState(w)
}

func clipLine(text string, n int) string {
	if runes := []rune(text); len(runes) > n {
		return string(runes[:max(n-1, 0)]) + "…"
	}
	return text
}
