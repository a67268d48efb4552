// Command weir contains the scheduler node, the worker, and the commands for users and operators.
package main

import (
	"context"
	"os"

	"github.com/weirbuild/weir/cli"
)

func main() {
	os.Exit(cli.Main(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
