//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// imageRepository is the repository in which the images of running jobs are tagged. An image
// without a name could be pruned between its build and its push.
const imageRepository = "weir-built"

// removeLeftoverImages removes the images of jobs that were running when the worker crashed, and the public names
// of those that were being pushed.
func (p *Program) removeLeftoverImages(ctx context.Context, dir string) (err error) {
	if p.mark, err = workerMarkPrefix(dir); err != nil {
		return err
	}
	var output strings.Builder
	if _, err := p.runDocker(ctx, p.answerTimeout, &output, "image", "ls", "--format", "{{.Tag}}", imageRepository); err != nil {
		return err
	}
	for tag := range strings.FieldsSeq(output.String()) {
		if !strings.HasPrefix(tag, p.mark) {
			continue
		}
		// the next call reports a daemon that fails
		_, _, _ = p.queryDocker(ctx, "container", "prune", "--force", "--filter", "label="+containerLabel+"="+p.mark)
		if err := p.removeLeftoverImage(ctx, imageRepository+":"+tag); err != nil {
			return fmt.Errorf("remove the image of an interrupted job: %w", err)
		}
	}
	return nil
}

func (p *Program) removeLeftoverImage(ctx context.Context, image string) error {
	lent, err := p.findLeftoverName(ctx, image)
	if err != nil {
		return err
	}
	output, ok, err := p.queryDocker(ctx, slices.Concat([]string{"rmi", "--force"}, lent, []string{image})...)
	if err == nil && !ok {
		err = errors.New(output)
	}
	return err
}

// imageName returns the name of an image while its job runs. The image is found by this name,
// because a daemon with containerd's image store may not find it by the id that docker writes.
func (p *Program) imageName(r Request) string {
	return imageRepository + ":" + p.mark + digestOf(r.Scratch)[:16]
}

// PlanRemoval implements Engine. BuildKit's cache does not need the image. The classic builder's cache is
// in the image's lower layers, which stay.
func (p *Program) PlanRemoval(r Request) func(context.Context) error {
	records, listErr := p.listRecords(r)
	args := []string{"rmi", "--force"} // --force, because the image may not exist
	if !r.DiscardCache {
		args = append(args, "--no-prune")
	}
	args = append(args, p.imageName(r))
	return func(ctx context.Context) error {
		dir, err := os.MkdirTemp("", "weir-docker-")
		if err != nil {
			return fmt.Errorf("make docker configuration: %w", err)
		}
		own := Request{Scratch: dir}
		left := p.removeListedRecords(ctx, own, records)
		_, err = p.runShortOrFail(context.WithoutCancel(ctx), own, io.Discard, args...)
		return errors.Join(err, listErr, left, os.RemoveAll(dir))
	}
}

// removeImage removes what a build has left in the engine. After a success, it hands the work to
// RemoveImages if that is idle, so that the job's result need not wait. After a failure it removes
// the image at once, since the job may run again with the same image name.
func (e *Executor) removeImage(ctx context.Context, job string, r Request, hasSucceeded bool) {
	planned := e.cfg.Engine.PlanRemoval(r)
	remove := func(ctx context.Context) {
		if err := planned(ctx); err != nil {
			e.area.Log.Warn("could not clean up after a job in the engine", "job", job, "error", err)
		}
	}
	if hasSucceeded {
		select {
		case e.removals <- remove:
			return
		default:
		}
	}
	remove(ctx)
}

// RemoveImages cleans up after jobs that have their results, one at a time, until ctx ends.
func (e *Executor) RemoveImages(ctx context.Context) {
	for {
		select {
		case remove := <-e.removals:
			remove(context.WithoutCancel(ctx)) // each call of docker has its own timeout
		case <-ctx.Done():
			return
		}
	}
}
