//go:build linux

package main

import (
	"context"

	"github.com/weirbuild/weir/cli/release/packages"
)

// linuxPackages makes the .deb and the .rpm for each architecture.
func linuxPackages(ctx context.Context, r *release) error {
	shared := packages.Release{Checkout: r.source, Version: r.version, Date: r.date}
	for _, t := range r.targets {
		if t.os != "linux" {
			continue
		}
		if err := shared.Make(ctx, r.programPath(t.os, t.arch), t.arch, r.out); err != nil {
			return err
		}
	}
	return nil
}
