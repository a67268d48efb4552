package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// records says whether Docker's daemon keeps records of builds, which contain the unmasked output
// of steps, and whether the worker can remove them.
type records int

const (
	none      records = iota // daemons before version 23 keep none
	removable                // this docker can remove them
	stay
)

// needsBuildx is the advice for a worker whose docker cannot remove them.
const needsBuildx = "install buildx 0.20 or later"

func (p *Program) keepsRecords(ctx context.Context) (records, error) {
	if !p.buildkit || major(p.server) < 23 {
		return none, nil
	}
	var help strings.Builder
	_, err := p.tell(ctx, &help, "buildx", "history", "rm", "--help")
	if strings.Contains(help.String(), "buildx history rm") { // earlier ones explain what they have instead
		return removable, err
	}
	return stay, err
}

// forgetRecords removes the records of a build. Buildx writes their names to the build's
// private configuration before the build begins.
func (p *Program) forgetRecords(ctx context.Context, r Request) error {
	if p.records != removable {
		return nil
	}
	stopped := ctx.Err() != nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetTimeout)
	defer cancel()
	noted, err := filepath.Glob(filepath.Join(r.ConfigDir(), "buildx", "refs", "*", "*", "*"))
	if err != nil {
		return fmt.Errorf("find Docker's records of a build: %w", err)
	}
	var left []error
	for _, file := range noted {
		left = append(left, p.forgetRecord(ctx, r, filepath.Base(file), stopped), os.Remove(file))
	}
	if len(noted) > 0 {
		left = append(left, p.sweepRecords(ctx))
	}
	return errors.Join(left...)
}

// sweepRecords makes Docker 26 delete the files of removed records. It does so only when it
// prunes, so this prunes what was unused for ten years.
func (p *Program) sweepRecords(ctx context.Context) error {
	said, ok, err := p.ask(ctx, "builder", "prune", "--force", "--filter", "until=87600h")
	if err == nil && !ok {
		err = errors.New(said)
	}
	if err != nil {
		return fmt.Errorf("remove the files of Docker's records of a build: %w", err)
	}
	return nil
}

// forgetRecord removes one record. A build that never began has none. The record of a stopped
// build may appear only when the daemon has ended the build.
func (p *Program) forgetRecord(ctx context.Context, r Request, ref string, stopped bool) error {
	ending, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	return outlast(ending, func() (bool, error) {
		said, err := p.run(ctx, r, false, io.Discard, "buildx", "history", "rm", ref)
		switch {
		case err == nil:
			return false, nil
		case strings.Contains(said.last(), "not found"):
			return stopped, nil
		}
		return false, fmt.Errorf("remove Docker's record of a build: %w", err)
	})
}
