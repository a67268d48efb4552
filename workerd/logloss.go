package workerd

// The journal is synced at a command's exit, but the command's log only every few seconds. So each result
// in the journal has the length of its log, which shows after a power cut whether the log is whole.

// measureLog returns the length that the journal stores with the result of a lease.
func (w *Worker) measureLog(lease uint64) int64 {
	if log, ok := w.spool.Get(lease); ok {
		return log.SizeWithNotice()
	}
	return 0
}

// markShortenedLogs checks the logs that an earlier process has left unfinished. The spool itself checks
// finished logs against their digests.
func (w *Worker) markShortenedLogs() {
	for _, log := range w.spool.Pending() {
		if _, isFinished := log.End(); isFinished {
			continue
		}
		// The journal forgets a lease only after the end of its log, so that end has not reached the disk.
		length, isKnown := w.journal.LogBytes(log.ID().Lease)
		if isKnown && log.Size() >= length {
			continue
		}
		w.log.Warn("job log has lost its end", "lease", log.ID().Lease, "job", log.ID().Job)
		if err := log.MarkLostEnd(); err != nil {
			w.log.Warn("could not write to the job log that it has lost its end", "lease", log.ID().Lease, "error", err)
		}
	}
}
