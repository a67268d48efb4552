package inotify

import (
	"bytes"
	"encoding/binary"
	"iter"

	"golang.org/x/sys/unix"
)

// Event is a unix.InotifyEvent with its name.
type Event struct {
	Watch int
	Mask  uint32
	Name  string // in the watched directory; "" if the event is about the directory itself, or the queue
}

// ParseEvents yields the events that one read has returned.
func ParseEvents(events []byte) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		order := binary.NativeEndian
		for rest := events; len(rest) > 0; {
			end := unix.SizeofInotifyEvent + order.Uint32(rest[12:])
			name := bytes.TrimRight(rest[unix.SizeofInotifyEvent:end], "\x00")
			if !yield(Event{Watch: int(int32(order.Uint32(rest))), Mask: order.Uint32(rest[4:]), Name: string(name)}) {
				return
			}
			rest = rest[end:]
		}
	}
}
