package spool

// memoryTail is a log whose disk has stopped taking writes. Its beginning stays on the disk, and its
// end is in memory, so that the cluster still gets the truncation notice and the last line.
type memoryTail struct {
	backing       // the beginning
	start   int64 // the offset of the tail in the log
	tail    buffer
}

func (m *memoryTail) append(p []byte, last bool) (int, error) { return m.tail.append(p, last) }

func (m *memoryTail) readAt(p []byte, off int64) (int, error) {
	if off >= m.start {
		return m.tail.readAt(p, off-m.start)
	}
	n, err := m.backing.readAt(p[:min(int64(len(p)), m.start-off)], off)
	if err != nil {
		return n, err
	}
	fromTail, err := m.tail.readAt(p[n:], 0)
	return n + fromTail, err
}

// finish leaves the file unfinished, since the file lacks the bytes that the log's digest covers.
func (m *memoryTail) finish(End) error { return nil }

// findFile returns the file of a log, and false for a log in memory; mu is held.
func (l *Log) findFile() (*file, bool) {
	stored := l.file
	if m, ok := stored.(*memoryTail); ok {
		stored = m.backing
	}
	onDisk, ok := stored.(*file)
	return onDisk, ok
}
