//go:build linux

package bench

import (
	"time"

	"github.com/prometheus/procfs"
)

// clockTick is the unit of CPU times in /proc.
const clockTick = 10 * time.Millisecond

// cpuTime returns a process's user and system time.
func cpuTime(pid int) (time.Duration, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := process.Stat()
	return time.Duration(stat.UTime+stat.STime) * clockTick, err
}

func residentMB(pid int) (float64, error) {
	status, err := readStatus(pid)
	return float64(status.VmRSS) / (1 << 20), err
}

// anonymousMB returns the part of a process's resident memory that is no mapped file.
func anonymousMB(pid int) (float64, error) {
	status, err := readStatus(pid)
	return float64(status.RssAnon) / (1 << 20), err
}

// peakResidentMB returns the most resident memory that a process has had.
func peakResidentMB(pid int) (float64, error) {
	status, err := readStatus(pid)
	return float64(status.VmHWM) / (1 << 20), err
}

func readStatus(pid int) (procfs.ProcStatus, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStatus{}, err
	}
	return process.NewStatus()
}

// treeCPUTime returns the CPU time of a process and all its descendants, running or ended.
func treeCPUTime(pid int) (total time.Duration) {
	for _, stat := range listTree(pid) {
		total += time.Duration(int(stat.UTime+stat.STime)+stat.CUTime+stat.CSTime) * clockTick
	}
	return total
}

// residentTreeMB returns the resident memory of a process and its descendants.
func residentTreeMB(pid int) (total float64) {
	for _, stat := range listTree(pid) {
		mb, _ := residentMB(stat.PID) // 0 if the process has ended
		total += mb
	}
	return total
}

// listTree returns a process and its descendants. It leaves out those that end meanwhile.
func listTree(pid int) (tree []procfs.ProcStat) {
	all, _ := procfs.AllProcs() // without /proc, the figures are 0
	children := map[int][]procfs.ProcStat{}
	for _, process := range all {
		stat, err := process.Stat()
		if err != nil {
			continue
		}
		children[stat.PPID] = append(children[stat.PPID], stat)
		if stat.PID == pid {
			tree = append(tree, stat)
		}
	}
	for i := 0; i < len(tree); i++ {
		tree = append(tree, children[tree[i].PID]...)
	}
	return tree
}
