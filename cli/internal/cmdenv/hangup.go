package cmdenv

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// IgnoreSIGHUP handles SIGHUP, which service managers send for a reload and which would
// otherwise end the process.
func IgnoreSIGHUP(explain func()) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	var answering sync.WaitGroup
	answering.Go(func() {
		for range hangups {
			explain()
		}
	})
	return func() {
		signal.Stop(hangups)
		close(hangups)
		answering.Wait()
	}
}
