package supervise

import "golang.org/x/sys/unix"

func listProcesses() (pids []int) {
	all, err := unix.SysctlKinfoProcSlice("kern.proc.all")
	if err != nil {
		return listPossibleProcesses()
	}
	for i := range all {
		if pid := int(all[i].Proc.P_pid); pid > 1 {
			pids = append(pids, pid)
		}
	}
	return pids
}
