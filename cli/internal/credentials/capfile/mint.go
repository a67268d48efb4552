package capfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// Mint creates a capability and saves it to file, or prints it if file is "". It first writes the
// secret to FILE.pending, so that repeating an interrupted command creates the same capability. The
// finishers add parameters that the cluster must not, or need not, know.
func Mint(e *cmdenv.Env, file string, ask func(hash []byte) (*pb.NewCapability, error), finish ...Finisher) error {
	if file == "" {
		t := capability.NewToken()
		made, err := ask(client.TokenHash(t))
		if err != nil {
			return err
		}
		return printCapability(e, made, t, finish)
	}
	pending := file + ".pending"
	t, earlier, err := pendingToken(file, pending)
	if err != nil {
		return err
	}
	made, err := ask(client.TokenHash(t))
	isRefused := err != nil && (client.Refused(err) || cmdenv.IsRefusedError(err))
	switch {
	case isRefused && earlier:
		return fmt.Errorf("%w\nThe secret of an earlier attempt is still in %s: delete it if you do not need it", err, pending)
	case isRefused:
		return errors.Join(err, os.Remove(pending))
	case err != nil:
		return fmt.Errorf("%w\nRun the same command again to continue; the secret is in %s", err, pending)
	}
	if err := saveCapability(e, made, t, file, finish); err != nil {
		return fmt.Errorf("made capability %s, but could not write it: %w. "+
			"Fix this and run the same command again; the secret is in %s", made.Capability.Id, err, pending)
	}
	return os.Remove(pending)
}

// pendingToken returns the secret that an earlier attempt left in the file pending. If there is
// none, it creates a secret and saves it there.
func pendingToken(file, pending string) (t capability.Token, earlier bool, err error) {
	if _, err := os.Lstat(file); err == nil {
		return t, false, cmdenv.UsageError("%s already exists: name a new file, or move that one away", file)
	}
	text, err := mtls.ReadSecret(pending)
	if errors.Is(err, fs.ErrNotExist) {
		t = capability.NewToken()
		if err := mtls.CreateSecret(pending, []byte(t.Reveal()+"\n")); err != nil {
			return t, false, cmdenv.UsageError("keep the capability's secret: %w", err)
		}
		return t, false, nil
	}
	if err != nil {
		return t, false, cmdenv.UsageError("read the secret of an earlier attempt: %w", err)
	}
	if t, err = capability.ParseToken(strings.TrimSpace(string(text))); err != nil {
		return t, false, cmdenv.UsageError("%s does not contain the secret of an earlier attempt: move it away", pending)
	}
	return t, true, nil
}

// Finisher adds parameters to a capability.
type Finisher func(capability.Capability) (capability.Capability, error)

// Assemble makes a capability from the cluster's answer and the secret token, and applies the finishers.
func Assemble(made *pb.NewCapability, t capability.Token, finish []Finisher) (capability.Capability, error) {
	c, err := client.Assemble(made, t)
	for _, f := range finish {
		if err == nil {
			c, err = f(c)
		}
	}
	return c, err
}

func printCapability(e *cmdenv.Env, made *pb.NewCapability, t capability.Token, finish []Finisher) error {
	c, err := Assemble(made, t, finish)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(e.Stdout, c.Reveal())
	return err
}

func saveCapability(e *cmdenv.Env, made *pb.NewCapability, t capability.Token, file string, finish []Finisher) error {
	c, err := Assemble(made, t, finish)
	if err != nil {
		return err
	}
	if err := c.Save(file); err != nil {
		return err
	}
	e.PrintStatus("wrote %s (capability %s, mode 0600)", file, made.Capability.Id)
	return nil
}
