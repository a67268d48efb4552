//go:build unix

package supervise

import (
	"encoding/gob"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"github.com/weirbuild/weir/workerd/internal/process/portrelay"
)

// Main must be the first call in main and in a test's TestMain. If this process was
// started as a supervisor or as the relay of forwarded ports, Main does that work and exits. Otherwise it returns at once.
func Main() {
	portrelay.Main()
	if len(os.Args) != 2 || os.Args[0] != processTitle {
		mainCalled.Store(true)
		return
	}
	if err := supervisorMain(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// supervisor is the process that runs a caller's commands, one after another.
type supervisor struct {
	mode    Mode
	orders  chan order // closed when the caller is gone
	reports *gob.Encoder
	term    chan os.Signal
}

func supervisorMain(mode string) error {
	runtime.LockOSThread() // no_new_privs and capabilities belong to a thread
	resetIgnoredSignals()
	number, err := strconv.Atoi(mode)
	if err != nil {
		return fmt.Errorf("read mode: %w", err)
	}
	s := &supervisor{mode: Mode(number), orders: make(chan order), term: make(chan os.Signal, 1)}
	signal.Notify(s.term, syscall.SIGTERM) // the Pdeathsig of the modes without namespaces
	unfit := s.prepareProcess()
	go s.readOrders() // this goroutine ends with the process
	s.reports = gob.NewEncoder(os.NewFile(fdControl, "control"))
	for o := range s.orders {
		if o.Start == nil {
			closeAll(o.files)
			continue // a stop or a guest for a command that has just ended
		}
		rep := report{}
		if unfit != nil {
			rep.Broken = unfit.Error()
		} else {
			rep = s.runCommand(*o.Start, o.files)
		}
		closeAll(o.files)
		if err := s.reports.Encode(rep); err != nil {
			return nil // the caller is gone, and its command has ended
		}
	}
	return nil
}

func (s *supervisor) readOrders() {
	defer close(s.orders)
	receiver := newOrderReceiver()
	for {
		o, err := receiver.receiveOrder()
		if err != nil {
			return
		}
		s.orders <- o
	}
}
