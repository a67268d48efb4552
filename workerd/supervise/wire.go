//go:build unix

package supervise

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// order is a message to a supervisor. For each command, the control socket carries one start order
// with its files, any number of guest and stop orders, and reports back. Gob is used because it preserves
// strings that are not UTF-8.
type order struct {
	Start *startOrder
	Guest *startOrder // only its program, variables and streams count
	Stop  *stopOrder
	Files int // number of attached file descriptors

	// files are the attached descriptors. A start order has its output, or the socket for its
	// terminal, followed by input, errors, result and namespaces, if used. A guest order has
	// the guest's own socket before these.
	files []int
}

// startOrder tells a supervisor to start a command. Most fields are copies of those of Command. Stdin, Stderr
// and Result say which files are attached.
type startOrder struct {
	Argv     []string
	Env      []string
	Dir      string
	User     *syscall.Credential
	Stdin    bool
	Stderr   bool
	Result   bool
	Hide     []string
	Keep     []string
	Alias    Alias
	View     View
	Group    string
	OOMScore *OOMScore
	PIDFile  string
	Probe    bool

	HasTerminal bool
	Size        WindowSize
	TakesGuests bool

	AwaitsLeftovers bool // see Streams.Notice
}

// addStreams notes which standard files a process has, and returns them. stdin is its input unless the
// relay has one; it may be nil.
func (o *startOrder) addStreams(s *Streams, r *relay, stdin *os.File) []*os.File {
	o.AwaitsLeftovers = s != nil && s.Notice != nil
	if s.hasTerminal() {
		o.HasTerminal = true
		o.Size = s.Terminal.Size
		return []*os.File{r.supervisorEnd}
	}
	stdin = cmp.Or(r.stdin, stdin)
	o.Stdin = stdin != nil
	o.Stderr = r.stderr != nil
	return []*os.File{r.stdout, stdin, r.stderr}
}

// mayUseTerminals reports whether the command or one of its guests may get a terminal.
func (o startOrder) mayUseTerminals() bool { return o.HasTerminal || o.TakesGuests }

type stopOrder struct {
	Grace time.Duration // 0: kill now
	// Signal is the user's signal, which is sent before SIGTERM; 0: none. A second stop order ends
	// the wait for the process to handle it.
	Signal syscall.Signal
}

// report is a supervisor's answer to a start order: how the command has ended.
type report struct {
	Broken string      // why the supervisor failed
	Start  *StartError // the command could not be started
	Exit   Exit
	Unfit  bool // the supervisor must not run another command

	IsShutdown bool // the supervisor got SIGTERM, as when the machine shuts down

	CPU             time.Duration // of all processes
	LargestResident int64         // bytes, of one process; only on Linux

	Leftovers []string // the programs that were killed after LeftoverGrace

	// A report with one of these fields set is an interim report; more reports follow.
	HasSignalled bool // the process has got the signal that stops it
	NeedsHangup  bool // a process cannot end until its terminal is hung up
}

// receiveReport returns the last report on a process, and acts on the others. s may be nil.
func receiveReport(from *gob.Decoder, s *Streams) (report, error) {
	for {
		var rep report
		err := from.Decode(&rep)
		switch {
		case err != nil, !rep.HasSignalled && !rep.NeedsHangup:
			return rep, err
		case rep.HasSignalled:
			s.ReportSignal()
		case s != nil:
			s.Terminal.HangUp()
		}
	}
}

// reportStartError returns the report of a process that could not be started; an empty one for nil.
func reportStartError(err error) report {
	if fault, ok := errors.AsType[*StartError](err); ok {
		return report{Start: fault}
	} else if err != nil {
		return report{Broken: err.Error()}
	}
	return report{}
}

// err returns the error that a report describes, or nil.
func (r report) err() error {
	switch {
	case r.Broken != "":
		return errors.New(r.Broken)
	case r.Start != nil:
		return r.Start
	case r.IsShutdown:
		return &ShutdownError{r.Exit}
	}
	return nil
}

// fdControl is the supervisor's end of the control socket.
const fdControl = 3

// maxFiles is the largest number of file descriptors that are attached to one order.
const maxFiles = 6

// orderSender sends orders, from several goroutines.
type orderSender struct {
	mu   sync.Mutex
	conn *net.UnixConn
	buf  bytes.Buffer
	enc  *gob.Encoder
}

func newOrderSender(conn *net.UnixConn) *orderSender {
	s := &orderSender{conn: conn}
	s.enc = gob.NewEncoder(&s.buf)
	return s
}

// sendOrder sends one order. Files are attached to its first byte; nil ones are left out.
func (s *orderSender) sendOrder(o order, files ...*os.File) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buf.Reset()
	files = slices.DeleteFunc(files, func(f *os.File) bool { return f == nil })
	o.Files = len(files)
	if err := s.enc.Encode(o); err != nil {
		return fmt.Errorf("encode order: %w", err)
	}
	if len(files) > 0 {
		fds := make([]int, len(files))
		for i, f := range files {
			fds[i] = int(f.Fd())
		}
		if _, _, err := s.conn.WriteMsgUnix(s.buf.Next(1), unix.UnixRights(fds...), nil); err != nil {
			return err
		}
	}
	_, err := s.conn.Write(s.buf.Bytes())
	return err
}

// orderReceiver is the supervisor's end of the control socket.
type orderReceiver struct {
	dec   *gob.Decoder
	files []int
}

func newOrderReceiver() *orderReceiver {
	r := &orderReceiver{}
	r.dec = gob.NewDecoder(r)
	return r
}

// receiveOrder waits for the next order. Any error means that the caller is gone.
func (r *orderReceiver) receiveOrder() (o order, err error) {
	if err := r.dec.Decode(&o); err != nil {
		return order{}, err
	}
	if o.Files > len(r.files) {
		return order{}, errors.New("an order has lost its files")
	}
	o.files, r.files = r.files[:o.Files:o.Files], r.files[o.Files:] // the rest belongs to the next order
	return o, nil
}

func (r *orderReceiver) Read(p []byte) (int, error) {
	oob := make([]byte, unix.CmsgSpace(4*maxFiles))
	for {
		n, oobn, _, _, err := unix.Recvmsg(fdControl, p, oob, receiveFlags)
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return 0, err
		case n == 0:
			return 0, io.EOF
		case oobn > 0:
			fds, err := parseFiles(oob[:oobn])
			r.files = append(r.files, fds...)
			return n, err
		}
		return n, nil
	}
}

// parseFiles returns the descriptors that have come with a message.
func parseFiles(oob []byte) (files []int, err error) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, err
	}
	for _, m := range messages {
		fds, err := unix.ParseUnixRights(&m)
		if err != nil {
			return files, err
		}
		for _, fd := range fds {
			unix.CloseOnExec(fd) // not every system can set this flag in recvmsg
		}
		files = append(files, fds...)
	}
	return files, nil
}
