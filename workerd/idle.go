package workerd

import "github.com/weirbuild/weir/workerd/internal/diskspace"

// IsIdle reports whether the worker has no job, and the cluster has all its results and logs.
func (w *Worker) IsIdle() bool {
	running, _ := w.table.currentLoad()
	return running == 0 && w.isDelivered()
}

// DescribeDiskShortage says why a worker with the default settings would take no jobs on a directory's
// disk, or returns "".
func DescribeDiskShortage(dir string) string { return diskspace.Shortage(dir, Default().MinFree) }
