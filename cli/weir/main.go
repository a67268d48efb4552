// Command weir contains the scheduler node, the worker, and the commands for users and operators.
package main

import (
	"context"
	"os"

	"github.com/weirbuild/weir/cli"
	"github.com/weirbuild/weir/internal/sys/heapfloor"
)

func main() {
	heapfloor.DelayFirstCollection() // a daemon ends the delay when it opens its log
	os.Exit(cli.Main(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
