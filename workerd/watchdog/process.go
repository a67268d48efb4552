//go:build linux

package watchdog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

// processTitle is argv[0] of a watchdog, which Main checks. The worker's pid follows.
const processTitle = "weir-worker-watchdog"

// mainCalled is true if this program calls Main, and can thus start a watchdog.
var mainCalled atomic.Bool

// process is the worker's side of a watchdog.
type process struct {
	cmd  *exec.Cmd
	pipe *os.File // carries deadlines; the watchdog exits when it closes, as it does when we die
	dead chan struct{}
}

func startProcess() (*process, error) {
	if !mainCalled.Load() {
		return nil, errors.New("this program's main does not call watchdog.Main")
	}
	read, write, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer read.Close()
	p := &process{pipe: write, dead: make(chan struct{}), cmd: &exec.Cmd{
		Path:        "/proc/self/exe", // valid even after an upgrade has replaced the file
		Args:        []string{processTitle, strconv.Itoa(os.Getpid())},
		Env:         []string{},
		Dir:         "/",
		Stdin:       read,
		Stderr:      os.Stderr,                          // the watchdog reports there why it killed us
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}, // keeps terminal signals from reaching it
	}}
	if err := oomscore.Start(p.cmd); err != nil {
		return nil, errors.Join(fmt.Errorf("start watchdog: %w", err), write.Close())
	}
	go func() { // This goroutine ends when the watchdog does.
		defer close(p.dead)
		_ = p.cmd.Wait() // how it ended does not matter
	}()
	return p, nil
}

func (p *process) isAlive() bool {
	select {
	case <-p.dead:
		return false
	default:
		return true
	}
}

// writeTimeout is how long a watchdog may take to accept a deadline before it is
// replaced.
const writeTimeout = time.Second

func (p *process) sendDeadline(until time.Duration) error {
	_ = p.pipe.SetWriteDeadline(time.Now().Add(writeTimeout)) // pipes support deadlines
	_, err := p.pipe.Write(binary.LittleEndian.AppendUint64(nil, uint64(until)))
	return err
}

// killAndWait kills the watchdog and waits for its end.
func (p *process) killAndWait() {
	_ = p.cmd.Process.Kill() // the watchdog may already be dead
	<-p.dead
	_ = p.pipe.Close()
}
