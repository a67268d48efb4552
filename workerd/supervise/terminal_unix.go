//go:build unix

package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"
)

// A command's pseudo-terminal is made where the command runs, and is served by the caller of Run. Its master
// side travels to the caller over a Unix socket. The caller's relay then copies input, output and window sizes
// between the master side and the user. There are two makers of terminals:
//
//   - Usually Streams.TerminalSocket is nil, and the supervisor makes the terminal. The relay makes a pair of
//     sockets for that, and keeps the supervisor's end in relay.supervisorEnd until it is passed on.
//   - If Streams.TerminalSocket is set, the command is a container runtime such as runc. The runtime makes the
//     terminal inside its container, and connects to that listening socket.
//
// Of this file, the supervisor runs only openTerminal and its helpers.

// CheckTerminals says why commands cannot have a terminal on this machine; nil if they can.
func CheckTerminals() error {
	master, slave, err := pty.Open()
	if err != nil {
		return fmt.Errorf("it cannot make a pseudo-terminal: %w", err)
	}
	return errors.Join(slave.Close(), master.Close())
}

// openTerminal makes a command's terminal. It runs in the supervisor, on a thread that already has the
// command's mounts. It sends the master side through a socket, and returns the slave side.
func openTerminal(c startOrder, socket int) (slave *os.File, err error) {
	master, slave, err := pty.Open()
	if err != nil {
		return nil, err
	}
	defer master.Close()
	err = errors.Join(resizeTerminal(slave, c.Size), slave.Chmod(0o600))
	if err == nil && c.User != nil {
		err = slave.Chown(int(c.User.Uid), int(c.User.Gid))
	}
	if err == nil {
		err = unix.Sendmsg(socket, []byte{0}, unix.UnixRights(int(master.Fd())), nil, 0)
	}
	if err != nil {
		slave.Close()
		return nil, err
	}
	return slave, nil
}

func resizeTerminal(terminal *os.File, size WindowSize) error {
	return controlFile(terminal, func(fd int) error {
		return unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: size.Rows, Col: size.Columns})
	})
}

// controlFile calls f with a file's descriptor. Unlike Fd, it leaves the file's deadlines working.
func controlFile(file *os.File, f func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(closed, err)
}

// awaitTerminal arranges to serve the process's terminal once it arrives on a socket. If the
// process cannot start, no terminal arrives.
func (r *relay) awaitTerminal(s *Streams, out io.Writer) (err error) {
	if s.TerminalSocket == nil {
		// The supervisor makes the terminal.
		var conn *net.UnixConn
		if conn, r.supervisorEnd, err = controlSocket(); err == nil {
			r.work.Go(func() { r.serveTerminal(conn, s) })
		}
		return err
	}

	// The container runtime makes the terminal, and connects to the socket.
	r.cleanups = append(r.cleanups, s.TerminalSocket)
	r.work.Go(func() {
		if conn, err := r.acceptTerminal(s.TerminalSocket); err == nil {
			r.serveTerminal(conn, s)
		} else if !errors.Is(err, os.ErrDeadlineExceeded) {
			r.failAndKill(fmt.Errorf("receive the terminal: %w", err))
		}
	})
	// The runtime itself does not write to the terminal, so its own messages need a pipe.
	r.stdout, err = r.pipeOutput(out)
	return err
}

// acceptTerminal waits for the container runtime to connect. It returns os.ErrDeadlineExceeded if the runtime
// has ended without connecting.
func (r *relay) acceptTerminal(socket *net.UnixListener) (*net.UnixConn, error) {
	stop := r.afterEnd(func(<-chan struct{}) { _ = socket.SetDeadline(time.Now()) })
	conn, err := socket.AcceptUnix()
	stop()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		// A short command may have connected and ended before we accepted, so try once more.
		_ = socket.SetDeadline(time.Now().Add(drainTimeout))
		return socket.AcceptUnix()
	}
	return conn, err
}

// serveTerminal receives a terminal's master side, and copies its input, output and sizes until the process
// has ended. It also tells the user when the process is suspended, and passes on the user's hangup.
func (r *relay) serveTerminal(from *net.UnixConn, s *Streams) {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer from.Close()
	master, err := receiveFile(from)
	if err != nil {
		if !errors.Is(err, io.EOF) {
			r.failAndKill(fmt.Errorf("receive the terminal: %w", err))
		}
		return
	}
	defer master.Close()
	_ = controlFile(master, enableUTF8) // on failure, the erase key only removes bytes instead of characters
	if s.Stdin != nil {
		// Leftovers are the processes that outlive the command's first one. They get time to finish only if
		// Notice is set. During that time, Ctrl-C kills them and does not go to the terminal.
		interrupt := func() bool { return s.Notice != nil && r.interruptLeftovers(master) }
		// Nobody waits for this goroutine: its Read may block until the owner of Stdin ends the input.
		go copyInput(master, InterruptibleInput{s.Stdin, interrupt})
	}

	// Each suspension of the process, as by Ctrl-Z, arrives as a function that resumes it. The supervisor reports
	// the suspensions on the socket of a terminal that it has made. For a runtime's terminal, the caller does.
	suspensions := s.Suspensions
	if s.TerminalSocket == nil {
		fromSupervisor := make(chan func())
		helpers.Go(func() { r.receiveSuspensions(from, fromSupervisor) })
		suspensions = fromSupervisor
	}

	output := &terminalOutput{relay: r, master: master, to: s.Stdout, buffer: make([]byte, readSize)}
	helpers.Go(func() { r.followSizes(master, s.Terminal.Resized) })
	helpers.Go(func() { output.reportSuspensions(suspensions, s.Terminal) })
	helpers.Go(func() { output.closeAtHangup(s.Terminal) })
	output.copyUntilEnded()
}

// reopenPollInterval is how often a terminal that no process has open is read again.
const reopenPollInterval = 20 * time.Millisecond

// terminalOutput copies the output of a terminal.
type terminalOutput struct {
	*relay
	master *os.File
	to     io.Writer

	copying sync.Mutex // held from a read until its write has returned
	buffer  []byte
}

// closeAtHangup closes the master side when the user hangs up, unless the process ends first.
func (o *terminalOutput) closeAtHangup(user *Terminal) {
	select {
	case <-user.hangup.getChannel():
		_ = controlFile(o.master, o.copyWaiting) // the error only says why no more output is waiting
		o.master.Close()
	case <-o.ended:
	}
}

// copyUntilEnded copies until the process has ended. Reading fails while no process has the terminal
// open, but one may open /dev/tty later.
func (o *terminalOutput) copyUntilEnded() {
	// While the process runs, copy whenever the terminal is readable. The process's end interrupts the wait.
	stop := o.afterEnd(func(<-chan struct{}) { _ = o.master.SetReadDeadline(time.Now()) })
	for raw, _ := o.master.SyscallConn(); !o.hasEnded(); { // SyscallConn fails only for a nil file.
		// err is why copying has stopped. After EAGAIN, raw.Read waits for more output and calls the function again.
		var err error
		closed := raw.Read(func(fd uintptr) bool { // raw.Read fails when the process has ended, and after a hangup.
			err = o.copyWaiting(int(fd))
			return err != unix.EAGAIN
		})
		// If the terminal cannot be read now, pause before the next try.
		if err != nil || closed != nil {
			select {
			case <-o.ended:
			case <-time.After(reopenPollInterval):
			}
		}
	}
	stop()
	o.copying.Lock()
	defer o.copying.Unlock()
	// Copy the rest. Unlike copyWaiting, copyOutput waits briefly for output that is still on its way.
	o.copyOutput(o.master, o.to)
}

// copyWaiting copies the output that the terminal holds, without waiting for more. It returns the
// error that ended the reading, such as EAGAIN, or nil if it stopped after maxPipeSize bytes.
func (o *terminalOutput) copyWaiting(master int) error {
	o.copying.Lock()
	defer o.copying.Unlock()
	for left := maxPipeSize; left > 0; {
		n, err := unix.Read(master, o.buffer)
		if n <= 0 {
			return cmp.Or(err, io.EOF)
		}
		if _, err := o.to.Write(o.buffer[:n]); err != nil {
			o.failAndKill(err)
			o.to = io.Discard // so that nothing blocks
		}
		left -= n
	}
	return nil
}

func (r *relay) followSizes(master *os.File, sizes <-chan WindowSize) {
	for {
		select {
		case size, isOpen := <-sizes:
			if !isOpen {
				sizes = nil
				continue
			}
			_ = resizeTerminal(master, size) // fails only if nobody uses the terminal any more
		case <-r.ended:
			return
		}
	}
}

// receiveFile returns the file that comes with the next message. It supports deadlines.
func receiveFile(from *net.UnixConn) (*os.File, error) {
	oob := make([]byte, unix.CmsgSpace(4))
	_, oobn, _, _, err := from.ReadMsgUnix(make([]byte, 4096), oob)
	if err != nil {
		return nil, err
	}
	fds, err := parseFiles(oob[:oobn])
	if err != nil || len(fds) != 1 {
		closeAll(fds)
		return nil, errors.Join(errors.New("the message has no file"), err)
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		closeAll(fds)
		return nil, err
	}
	return os.NewFile(uintptr(fds[0]), "terminal"), nil
}
