//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// imageRepository contains the images of running jobs. An image without a name could be pruned
// between its build and its push.
const imageRepository = "weir-built"

// removeLeftoverImages removes the images of jobs that were running when the worker crashed.
func (p *Program) removeLeftoverImages(ctx context.Context, dir string) (err error) {
	if p.mark, err = workerMarkPrefix(dir); err != nil {
		return err
	}
	var said strings.Builder
	if _, err := p.runDocker(ctx, p.answerTimeout, &said, "image", "ls", "--format", "{{.Tag}}", imageRepository); err != nil {
		return err
	}
	for tag := range strings.FieldsSeq(said.String()) {
		if !strings.HasPrefix(tag, p.mark) {
			continue
		}
		_, _, _ = p.queryDocker(ctx, "container", "prune", "--force", "--filter", "label="+containerLabel+"="+p.mark) // the next call reports a daemon that fails
		said, ok, err := p.queryDocker(ctx, "rmi", "--force", imageRepository+":"+tag)
		if err == nil && !ok {
			err = errors.New(said)
		}
		if err != nil {
			return fmt.Errorf("remove the image of an interrupted job: %w", err)
		}
	}
	return nil
}

// imageName returns the name of an image while its job runs. The image is found by this name,
// because a daemon with containerd's image store may not find it by the id that docker writes.
func (p *Program) imageName(r Request) string {
	return imageRepository + ":" + p.mark + digestOf(r.Scratch)[:16]
}

// RemoveImage implements Engine. BuildKit's cache does not need the image. The classic builder's cache is
// in the image's lower layers, which stay.
func (p *Program) RemoveImage(ctx context.Context, r Request) error {
	left := p.removeRecords(ctx, r)
	args := []string{"rmi", "--force"} // it may not exist
	if !r.DiscardCache {
		args = append(args, "--no-prune")
	}
	_, err := p.runShortOrFail(context.WithoutCancel(ctx), r, io.Discard, append(args, p.imageName(r))...)
	return errors.Join(err, left)
}
