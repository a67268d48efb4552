package main

import (
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/watchdog"
)

// A worker starts this program again to supervise a job, or to watch the worker.
func init() {
	supervise.Main()
	watchdog.Main()
	abortOnCrash()
}
