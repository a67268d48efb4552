// Composecheck loads a Compose file with the library that Docker Compose uses, which checks its schema and
// its references. It prints the arguments of each service that has a command. It is a module of its own, so
// that weir does not depend on that library.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
)

func main() {
	if err := printCommands(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "compose:", err)
		os.Exit(1)
	}
}

func printCommands(files []string) error {
	options, err := cli.NewProjectOptions(files, cli.WithProfiles([]string{"*"}))
	if err != nil {
		return err
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		return err
	}
	for _, name := range project.ServiceNames() {
		if args := project.Services[name].Command; len(args) > 0 {
			fmt.Println(strings.Join(args, " "))
		}
	}
	return nil
}
