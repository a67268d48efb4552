// Command shiftednode is weir server on a machine whose wall clock is off by --clock-shift.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/scheduler"
)

func main() {
	config := scheduler.Default()
	config.AddFlags(pflag.CommandLine)
	shift := pflag.Duration("clock-shift", 0, "how far the clock is ahead")
	pflag.Parse()
	if err := config.Validate(); err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	node, err := scheduler.Open(config, config.NewLogger(os.Stderr), scheduler.Hooks{
		Wall:       func() time.Time { return time.Now().Add(*shift) },
		SweepEvery: time.Second,
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := node.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
