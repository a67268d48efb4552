package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/supervise"
)

// runInNetwork is runInDir in the network that the attempt gets. The programs of custom kinds are the
// operator's, and keep the worker's network.
func (a *attempt) runInNetwork(ctx context.Context, dir string, out io.Writer) (*pb.Outcome, error) {
	job := a.Task.Spec.GetCommand()
	asked := cmp.Or(job.GetNetwork(), spec.HostNetwork)
	switch {
	case asked != spec.HostNetwork && asked != spec.PrivateNetwork:
		return executor.Failed("this worker does not know the network %q: use private or host", asked), nil
	case job == nil || !a.networks.IsPrivate(asked):
		return a.runInDir(ctx, dir, out)
	}
	log := sidelog.New(out)
	defer log.Close()
	if asked == spec.HostNetwork {
		log.Note(privatenet.ReplacedNote)
	}
	if !a.SharesDirectory() {
		opened, err := a.networks.Open(ctx, log.Note)
		if err != nil {
			return nil, err
		}
		a.network = opened
		a.DeferCleanup(opened.Close)
	}
	n := a.network
	// Programs listen on the host's name, so in the job it must not resolve to the worker's
	// address.
	host, _ := os.Hostname()
	a.view.Network = n.Path()
	if err := errors.Join(a.replaceFile("/etc/resolv.conf", n.Resolver()),
		a.replaceFile("/etc/hosts", n.Hosts(cmp.Or(host, "localhost")))); err != nil {
		return nil, fmt.Errorf("give the job its name servers: %w", err)
	}
	return a.runInDir(ctx, dir, log)
}

// replaceFile makes the job see text as the content of the machine's file target, if that file
// exists.
func (a *attempt) replaceFile(target, text string) error {
	if _, err := os.Stat(target); errors.Is(err, fs.ErrNotExist) {
		return nil // the worker has no such file either
	}
	f, err := os.CreateTemp(a.OwnDir, filepath.Base(target)) // CreateTemp never follows a link
	if err != nil {
		return err
	}
	a.view.Mounts = append(a.view.Mounts, supervise.Mount{Source: f.Name(), Target: target, ReadOnly: true})
	_, err = f.WriteString(text)
	return errors.Join(err, f.Chmod(0o644), f.Close())
}
