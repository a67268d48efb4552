package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/codeflow"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

func newLogin(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "login [LINE]", Short: "Log in with your browser, for 24 hours",
		Long: "Log in at your identity provider, and save a capability that lasts 24 hours. Outside CI, commands use it if " +
			"you give them no other. LINE is the cluster's public line, or its file: an admin prints it with weir cap public. " +
			"You need it only the first time.\n\n" +
			"If the browser runs on another machine, its last page fails to load. Paste that page's address into weir login.",
		Example: "  weir login 'weir://login@n1.example.org:7000/?...'\n  weir login",
		Args:    cobra.MaximumNArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return runLogin(c.Context(), e, args) },
	}
	e.AddProxyFlag(c.Flags())
	return c
}

func runLogin(ctx context.Context, e *cmdenv.Env, args []string) error {
	file, err := cmdenv.LoginFile()
	if err != nil {
		return cmdenv.UsageError("find a place for the login: %w", err)
	}
	line, err := findPublicLine(file, args)
	if err != nil {
		return err
	}
	options, err := e.CompleteOptions(client.Options{RetryFor: cmdenv.OutageTimeout, Notice: e.PrintNotice})
	if err != nil {
		return err
	}
	flow := codeflow.Flow{
		Issuer: line.Param(capability.ParamIssuer), App: line.Param(capability.ParamApp), Nonce: line.Token().Hash(),
		Pasted: e.Stdin, Warn: e.PrintNotice,
		Open: func(address string) {
			e.PrintStatus("open this address, and log in. On another machine, then paste the address of the last page here:\n%s", address)
			openBrowser(address)
		},
	}
	identity, err := flow.Run(ctx)
	if err != nil {
		return fmt.Errorf("log in at %s: %w", ui.Clean(flow.Issuer), err)
	}

	cl, err := client.New(line, cmdenv.WithMemberCache(line, options))
	if err != nil {
		return err
	}
	defer cl.Close()
	reply, err := cl.LogIn(ctx, func(context.Context) (string, error) { return identity, nil })
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	saved, err := line.AsLoggedIn(reply.Client)
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), saved.Save(file)); err != nil {
		return err
	}
	e.PrintStatus("logged in as client %s (capability %s) for %.0f hours: %s; saved in %s", reply.Client, reply.Capability,
		(time.Duration(reply.ValidForMs) * time.Millisecond).Hours(), ui.Clean(reply.Who), file)
	if os.Getenv(cmdenv.CapabilityEnv) != "" {
		e.PrintStatus("warning: commands use this login only after you unset %s", cmdenv.CapabilityEnv)
	}
	return nil
}

// findPublicLine returns the line that the user has given, or else that of the saved login. It has a new token.
func findPublicLine(savedFile string, args []string) (line capability.Capability, err error) {
	if len(args) > 0 {
		line, err = capability.From(args[0])
	} else if line, err = capability.Load(savedFile); errors.Is(err, fs.ErrNotExist) {
		return line, cmdenv.UsageError("the first login needs the cluster's public line, which an admin prints with `weir cap public`")
	}
	if err != nil {
		return line, cmdenv.UsageError("%w", err)
	}
	if line.Param(capability.ParamIssuer) == "" || line.Param(capability.ParamApp) == "" {
		return line, cmdenv.UsageError("this is no public line for people: an admin makes a rule with `weir cap create submit --app`, " +
			"and then prints the line with `weir cap public`")
	}
	if line, err = line.AsPublic(); err != nil {
		return line, cmdenv.UsageError("%w", err)
	}
	return line, nil
}
