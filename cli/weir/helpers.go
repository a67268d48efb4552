package main

import (
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/watchdog"
)

// A worker runs this same program as a job's supervisor and as its own watchdog. In those
// processes, supervise.Main or watchdog.Main takes over.
func init() {
	supervise.Main()
	watchdog.Main()
	abortOnCrash()
}
