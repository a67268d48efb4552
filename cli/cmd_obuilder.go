package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/scheduler/kinds"
)

func newOBuilder(e *cmdenv.Env) *cobra.Command {
	c := newParentCommand("obuilder", "Check, format, translate and build OBuilder specs locally")
	c.AddCommand(newOBuilderCheck(e), newOBuilderFmt(e), newOBuilderDockerfile(e), withUsualUmask(newOBuilderBuild(e)))
	return c
}

func newOBuilderCheck(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE...",
		Short: "Check specs",
		Long:  "Check specs (- reads standard input). Valid specs print nothing; if one is invalid, the exit code is 2.",
		Args:  cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, files []string) error {
			var all error
			for _, file := range files {
				_, _, err := readSpec(e, file)
				all = errors.Join(all, err)
			}
			if all != nil {
				return cmdenv.WithExitCode(cmdenv.ExitUsage, all)
			}
			return nil
		},
	}
}

func newOBuilderFmt(e *cmdenv.Env) *cobra.Command {
	var write bool
	c := &cobra.Command{
		Use:   "fmt FILE",
		Short: "Print a spec in its canonical form",
		Long:  "Print a spec in its canonical form, with its comments (- reads standard input).",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			text, _, err := readSpec(e, args[0])
			if err != nil {
				return err
			}
			formatted, err := spec.Format(text)
			if err != nil {
				return err
			}
			if !write {
				_, err = io.WriteString(e.Stdout, formatted)
				return err
			}
			if args[0] == "-" {
				return cmdenv.UsageError("--write needs a file, not standard input")
			}
			if formatted == text {
				return nil
			}
			return rewriteSpec(args[0], formatted)
		},
	}
	c.Flags().BoolVarP(&write, "write", "w", false, "write the result back to the file")
	return c
}

func newOBuilderDockerfile(e *cmdenv.Env) *cobra.Command {
	var buildKit bool
	c := &cobra.Command{
		Use:   "dockerfile FILE",
		Short: "Translate a spec to a Dockerfile",
		Long: "Translate a spec to a Dockerfile (- reads standard input). The result can differ from the spec:\n\n" +
			"  - Networks and a copy's excluded files are left out. For the latter, write a\n" +
			"    .dockerignore. Caches and secrets need --buildkit.\n" +
			"  - When a copy names a link, Docker copies the link's target. It also keeps\n" +
			"    file modes.\n" +
			"  - Without (shell ...), OBuilder runs commands with bash, Docker with the\n" +
			"    image's shell.",
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			_, s, err := readSpec(e, args[0])
			if err != nil {
				return err
			}
			text, err := s.Dockerfile(buildKit)
			if err != nil {
				return cmdenv.UsageError("%w", kinds.SpecError(args[0], err))
			}
			_, err = io.WriteString(e.Stdout, text)
			return err
		},
	}
	c.Flags().BoolVar(&buildKit, "buildkit", false, "use BuildKit's syntax for caches and secrets")
	return c
}

// readSpec reads and checks a spec. Its errors begin with FILE:LINE:COLUMN.
func readSpec(e *cmdenv.Env, file string) (string, *spec.Spec, error) {
	text, s, err := kinds.ReadSpec(file, e.Stdin)
	if err != nil {
		err = cmdenv.UsageError("%w", err)
	}
	return text, s, err
}

// rewriteSpec replaces a file's text, or leaves the file unchanged if it fails.
func rewriteSpec(file, text string) error {
	info, err := os.Stat(file)
	if err == nil {
		file, err = osfile.FindTarget(file)
	}
	if err == nil {
		err = osfile.WriteFile(file, []byte(text), info.Mode().Perm(), 0)
	}
	if err != nil {
		return fmt.Errorf("write the spec: %w", err)
	}
	return nil
}
