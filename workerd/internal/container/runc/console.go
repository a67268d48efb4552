//go:build linux

package runc

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/weirbuild/weir/workerd/supervise"
)

// addTerminal asks for a terminal in a process's configuration, if the streams s have one. s may be
// nil.
func addTerminal(p *specs.Process, s *supervise.Streams) {
	if s != nil && s.Terminal != nil {
		p.Terminal = true
		p.ConsoleSize = &specs.Box{Height: uint(s.Terminal.Size.Rows), Width: uint(s.Terminal.Size.Columns)}
	}
}

// connectStreams attaches a process's streams to the runc call c, and returns the arguments that
// runc needs for them. If the streams have a terminal, runc creates one inside the container and
// sends it to a Unix socket. socket is the name of that socket in the bundle.
func (inst *instance) connectStreams(c *supervise.Command, streams supervise.Streams, socket string) (args []string, err error) {
	c.Streams = &streams
	if streams.Terminal == nil {
		return nil, nil
	}
	// A socket's path is limited to 107 bytes, so neither we nor runc use the bundle's full path.
	dir, err := os.Open(inst.bundle)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	address := &net.UnixAddr{Name: filepath.Join("/proc/self/fd", fmt.Sprint(dir.Fd()), socket)}
	if streams.TerminalSocket, err = net.ListenUnix("unix", address); err != nil {
		return nil, fmt.Errorf("make a socket for the terminal: %w", err)
	}
	streams.TerminalSocket.SetUnlinkOnClose(false) // the socket is removed with the bundle
	c.Dir = inst.bundle
	return []string{"--console-socket", socket}, nil
}

// heldInput holds back input until the container's program runs. A script without "#!" fails to
// start and is run again in a second container, so the first container must not consume any input.
type heldInput struct {
	io.Reader
	started, hasLeftovers, ended <-chan struct{}
}

func (in heldInput) Read(p []byte) (int, error) {
	select {
	case <-in.started:
		return in.Reader.Read(p)
	case <-in.hasLeftovers: // the program was too brief to be seen running
		return in.Reader.Read(p)
	case <-in.ended:
		return 0, io.EOF
	}
}

// connectCommand is connectStreams for the container's own command. Its output passes through watch.
func (inst *instance) connectCommand(c *supervise.Command, watch func(io.Writer) io.Writer) (args []string, err error) {
	if inst.Streams == nil {
		return nil, nil
	}
	streams := *inst.Streams
	streams.Stdout = countedWriter{watch(streams.Stdout), &inst.writing}
	if streams.Stderr != nil {
		streams.Stderr = countedWriter{watch(streams.Stderr), &inst.writing}
	}
	streams.Notice = nil // only process 1 can wait for leftovers: see awaitLeftovers
	streams.Suspensions = inst.suspensions
	if streams.Stdin != nil {
		streams.Stdin = heldInput{Reader: streams.Stdin, started: inst.started, hasLeftovers: inst.hasLeftovers, ended: inst.ended}
		if streams.Terminal != nil {
			streams.Stdin = supervise.InterruptibleInput{Reader: streams.Stdin, Interrupt: inst.interruptLeftovers}
		}
	}
	return inst.connectStreams(c, streams, "terminal")
}

// resumeCommand continues the process group of a command that has stopped.
func (inst *instance) resumeCommand() {
	pids, _ := inst.groups.Processes(inst.group) // on error, the container has ended
	for _, pid := range pids {
		if inst.leadsTerminalGroup(pid) {
			_ = syscall.Kill(-pid, syscall.SIGCONT) // the process may just have ended
		}
	}
}

// leadsTerminalGroup reports whether a process has a terminal and is one that weir started on it.
// That is the leader of the session, or a child of process 1 that leads a process group.
func (inst *instance) leadsTerminalGroup(pid int) bool {
	const parent, group, session, terminal = 1, 2, 3, 4
	fields := readStatFields(pid)
	own := strconv.Itoa(pid)
	return len(fields) > terminal && fields[terminal] != "0" &&
		(fields[session] == own || (fields[group] == own && fields[parent] == strconv.Itoa(inst.firstProcess())))
}
