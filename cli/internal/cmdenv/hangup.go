package cmdenv

import (
	"os"
	"os/signal"
	"sync"
	"syscall"
)

// IgnoreSIGHUP calls explain for each SIGHUP, until stop is called. Service managers send SIGHUP
// for a reload, and it would otherwise end the process.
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
