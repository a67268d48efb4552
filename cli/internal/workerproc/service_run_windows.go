package workerproc

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/windows/svc"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/retry"
)

// Run is the main function of the service's process. It runs the worker as a child, so that an
// update can replace the worker.
func (s Service) Run() error {
	if err := svc.Run(s.Name, s); err != nil {
		return fmt.Errorf("run as a service: %w; use weir worker service install", err)
	}
	return nil
}

// Execute implements svc.Handler.
func (s Service) Execute(_ []string, requests <-chan svc.ChangeRequest, statuses chan<- svc.Status) (isOwnCode bool, code uint32) {
	worker, err := ThisProgram()
	if err != nil {
		return true, cmdenv.ExitInternal
	}
	worker.args = []string{worker.path, "worker", "--config", s.Config}
	stopping, stop := context.WithCancel(context.Background())
	defer stop()
	orders := make(chan byte, 2)
	ended := make(chan int)
	go func() { ended <- worker.keepRunning(stopping, orders, &serviceLog{path: s.Log}) }()
	status := svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptShutdown}
	statuses <- status
	const progressInterval = 5 * time.Second
	for {
		select {
		case code := <-ended:
			return code != 0, uint32(code)
		case <-time.After(progressInterval):
		case r := <-requests:
			if order, ok := map[svc.Cmd]byte{svc.Stop: orderDrain, svc.Shutdown: orderStop}[r.Cmd]; ok {
				stop()
				status.State = svc.StopPending
				status.Accepts = svc.AcceptShutdown
				status.WaitHint = uint32(4 * progressInterval.Milliseconds())
				select {
				case orders <- order:
				default: // two orders are already queued
				}
			}
		}
		if status.State == svc.StopPending { // Windows waits as long as it sees progress
			status.CheckPoint++
		}
		statuses <- status
	}
}

// keepRunning runs the worker, and restarts it after updates and crashes. It stops when ctx ends,
// or when the exit code shows that a restart would not help. It returns the last exit code.
func (p program) keepRunning(ctx context.Context, orders <-chan byte, log io.Writer) int {
	backoff := retry.Backoff{Min: time.Second, Max: time.Minute}
	for {
		began := time.Now()
		code, err := p.runChild(orders, log)
		hasRun := time.Since(began) > time.Minute
		switch {
		case err != nil:
			code = cmdenv.ExitInternal
			fmt.Fprintf(log, "could not start %s: %v\n", p.path, err)
		case code == exitRestart && ctx.Err() != nil:
			return cmdenv.ExitOK
		case code == exitRestart:
			continue
		case code == cmdenv.ExitOK, code == cmdenv.ExitRefused, code == cmdenv.ExitUsage && !hasRun:
			// A panic also exits with 2 (ExitUsage), so that code is final only soon after the
			// start.
			return code
		default:
			fmt.Fprintf(log, "the worker exited with code %d\n", code)
		}
		if hasRun {
			backoff = retry.Backoff{Min: backoff.Min, Max: backoff.Max}
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return code
		}
	}
}

// serviceLog appends to a file, and keeps one older file beside it. It drops what it cannot write, so that
// a full disk does not stop the worker.
type serviceLog struct{ path string }

const maxServiceLog = 32 << 20 // bytes

func (l *serviceLog) Write(p []byte) (int, error) {
	if info, err := os.Stat(l.path); err == nil && info.Size() > maxServiceLog {
		_ = os.Rename(l.path, l.path+".1") // fails while another process has the file open
	}
	if f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err == nil {
		_, _ = f.Write(p)
		_ = f.Close()
	}
	return len(p), nil
}
