//go:build linux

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

// recordPolicy describes whether Docker's daemon keeps records of builds, which contain the unmasked output
// of steps, and whether the worker can remove them.
type recordPolicy int

const (
	recordsNone      recordPolicy = iota // daemons before version 23 keep none
	recordsRemovable                     // the daemon keeps records, and this docker can remove them
	recordsPermanent
)

// installBuildxAdvice is the advice for a worker whose docker lacks a feature of newer buildx
// versions, such as removing build records.
const installBuildxAdvice = "install buildx 0.20 or later"

func (p *Program) detectRecordPolicy(ctx context.Context) (recordPolicy, error) {
	if !p.buildkit || majorVersion(p.server) < 23 {
		return recordsNone, nil
	}
	var help strings.Builder
	_, err := p.runDocker(ctx, p.answerTimeout, &help, "buildx", "history", "rm", "--help")
	if strings.Contains(help.String(), "buildx history rm") { // older versions print their general help instead
		return recordsRemovable, err
	}
	return recordsPermanent, err
}

// listRecords returns the files in which buildx has noted the names of a build's records. It writes them to the
// build's private configuration before the build begins.
func (p *Program) listRecords(r Request) ([]string, error) {
	if p.recordPolicy != recordsRemovable {
		return nil, nil
	}
	noted, err := filepath.Glob(filepath.Join(r.ConfigDir(), "buildx", "refs", "*", "*", "*"))
	if err != nil {
		return nil, fmt.Errorf("find Docker's records of a build: %w", err)
	}
	return noted, nil
}

// removeRecords removes a build's records from the daemon, and the files in which buildx noted
// their names.
func (p *Program) removeRecords(ctx context.Context, r Request) error {
	noted, err := p.listRecords(r)
	left := []error{err, p.removeListedRecords(ctx, r, noted)}
	for _, file := range noted {
		left = append(left, os.Remove(file))
	}
	return errors.Join(left...)
}

// removeListedRecords removes the records from listRecords, whose files may be gone.
func (p *Program) removeListedRecords(ctx context.Context, r Request, noted []string) error {
	if len(noted) == 0 {
		return nil
	}
	stopped := ctx.Err() != nil
	ctx = context.WithoutCancel(ctx) // each call has its own timeout
	var left []error
	for _, file := range noted {
		left = append(left, p.removeRecord(ctx, r, filepath.Base(file), stopped))
	}
	return errors.Join(append(left, p.sweepRecords(ctx))...)
}

// sweepRecords makes Docker 26 delete the files of removed records. Docker does that only when it prunes,
// so this prunes cache entries that were unused for ten years.
func (p *Program) sweepRecords(ctx context.Context) error {
	output, ok, err := p.queryDocker(ctx, "builder", "prune", "--force", "--filter", "until=87600h")
	if err == nil && !ok {
		err = errors.New(output)
	}
	if err != nil {
		return fmt.Errorf("remove the files of Docker's records of a build: %w", err)
	}
	return nil
}

// removeRecord removes one record. A build that never began has none. The record of a stopped
// build may appear only when the daemon has ended the build.
func (p *Program) removeRecord(ctx context.Context, r Request, ref string, stopped bool) error {
	ending, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	return retryWhileBuildEnds(ending, func() (bool, error) {
		output, err := p.runShortOrFail(ctx, r, io.Discard, "buildx", "history", "rm", ref)
		switch {
		case err == nil:
			return false, nil
		case strings.Contains(output.LastLine(), "not found"):
			return stopped, nil
		}
		return false, fmt.Errorf("remove Docker's record of a build: %w", err)
	})
}
