// Package forward carries TCP connections over one stream of bytes. A Tunnel accepts the
// connections on the user's machine, and a relay, which is a process in the job, connects them to
// the job's ports. The stream is the relay's standard input and output, so it survives the same
// failures as a console. The job can take over its relay, so a tunnel does not trust the relay. See
// docs/design/streams.md.
package forward

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
)

// The limits are part of the protocol.
const (
	// MaxConnections is how many connections may be open at a time.
	MaxConnections = 256
	// window is how many bytes of one connection may be on their way in each direction.
	window = 1 << 20
	// maxDataBytes lets a message fit into one frame of a console.
	maxDataBytes = 31 << 10
)

// A message has a header: its kind in one byte, and the connection's id and a value in four bytes each.
const headerBytes = 9

type messageKind byte

const (
	kindHello   messageKind = iota + 1 // the relay's first message: id and value identify its network
	kindOpen                           // from the tunnel: connect to the port in value
	kindData                           // followed by data; value is its length
	kindCredit                         // the sender may send value more bytes
	kindEnd                            // no more data in this direction
	kindReset                          // the connection is broken
	kindRefused                        // from the relay: connect failed; followed by an error text of length value
	kindClosed                         // the relay's last message for a connection: frees its slot
)

var errProtocol = errors.New("the other side of the forwarded ports does not follow the protocol")

type message struct {
	kind      messageKind
	id, value uint32
	data      []byte
}

func (k messageKind) hasData() bool { return k == kindData || k == kindRefused }

// readMessages passes each message to handle, which must not keep its data. It returns nil at the end of the stream.
func readMessages(from io.Reader, handle func(message) error) error {
	from = bufio.NewReaderSize(from, 64<<10)
	header := make([]byte, headerBytes)
	data := make([]byte, maxDataBytes)
	for {
		if _, err := io.ReadFull(from, header); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		m := message{kind: messageKind(header[0]), id: binary.BigEndian.Uint32(header[1:]), value: binary.BigEndian.Uint32(header[5:])}
		if m.kind.hasData() {
			if m.value > maxDataBytes {
				return fmt.Errorf("%w: it has sent %d bytes at once", errProtocol, m.value)
			}
			m.data = data[:m.value]
			if _, err := io.ReadFull(from, m.data); err != nil {
				return err
			}
		}
		if err := handle(m); err != nil {
			return err
		}
	}
}

// sender writes whole messages. It is safe for concurrent use.
type sender struct {
	mu     sync.Mutex
	to     io.Writer
	buffer []byte
}

// sendMessage writes one message. It may block until the other side reads, so the goroutine that
// reads messages must not call it. It ignores write errors, because the reading goroutine sees the
// end of the stream too.
func (s *sender) sendMessage(m message) {
	if m.kind.hasData() {
		m.value = uint32(len(m.data))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer = append(s.buffer[:0], byte(m.kind))
	s.buffer = binary.BigEndian.AppendUint32(s.buffer, m.id)
	s.buffer = binary.BigEndian.AppendUint32(s.buffer, m.value)
	s.buffer = append(s.buffer, m.data...)
	_, _ = s.to.Write(s.buffer)
}
