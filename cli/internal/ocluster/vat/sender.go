package vat

import (
	"bufio"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

// sender writes messages in its own goroutine, so that a slow peer blocks nothing else.
type sender struct {
	wake chan struct{}

	mu      sync.Mutex
	queue   [][]byte
	unsent  int // bytes
	closing bool
	silence time.Duration // how long the peer may be silent
}

func newSender() *sender { return &sender{wake: make(chan struct{}, 1)} }

func (s *sender) send(message []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unsent > maxUnsent {
		return fmt.Errorf("the peer is not reading: %d bytes are queued", s.unsent)
	}
	s.queue = append(s.queue, message)
	s.unsent += len(message)
	syncs.Wake(s.wake)
	return nil
}

// close makes the sender stop once it has sent everything, or after a second.
func (s *sender) close(socket net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	_ = socket.SetWriteDeadline(time.Now().Add(time.Second)) // fails only if the socket is already closed
	syncs.Wake(s.wake)
}

func (s *sender) takeBatch() (batch [][]byte, closing bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	batch, s.queue = s.queue, nil
	return batch, s.closing
}

// run sends until it is closed or the socket fails.
func (s *sender) run(socket net.Conn) error {
	w := bufio.NewWriterSize(socket, 64<<10)
	for {
		batch, closing := s.takeBatch()
		for _, m := range batch {
			if err := s.writeMessage(w, socket, m); err != nil {
				return fmt.Errorf("send: %w", err)
			}
		}
		if len(batch) > 0 {
			continue
		}
		if err := w.Flush(); err != nil {
			return fmt.Errorf("send: %w", err)
		}
		if closing {
			return nil
		}
		<-s.wake
	}
}

func (s *sender) writeMessage(w *bufio.Writer, socket net.Conn, m []byte) error {
	s.mu.Lock()
	s.unsent -= len(m)
	if !s.closing {
		_ = socket.SetWriteDeadline(time.Now().Add(writeTimeout + s.silence)) // if this fails, so does the write
	}
	s.mu.Unlock()
	_, err := w.Write(m)
	return err
}
