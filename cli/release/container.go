//go:build linux

package main

import (
	"context"
	"path/filepath"

	"github.com/weirbuild/weir/cli/release/image"
)

// buildContainerImage makes the container image with the Linux programs, and pushes it if -push is set.
func buildContainerImage(ctx context.Context, r *release) error {
	programs := map[string]string{}
	for _, t := range r.targets {
		if t.os == "linux" {
			programs[t.arch] = r.programPath(t.os, t.arch)
		}
	}
	if len(programs) == 0 {
		return nil
	}
	index, err := image.Index(image.Release{
		Version:  r.version,
		Revision: r.commit,
		Source:   "https://" + modulePath,
		Created:  r.date,
	}, programs)
	if err != nil {
		return err
	}
	if err := image.Save(filepath.Join(r.out, "weir_"+r.version+"_image.tar"), r.version, index); err != nil {
		return err
	}
	if r.push == "" {
		return nil
	}
	return image.Push(ctx, r.push, index)
}
