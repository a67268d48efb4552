package isolation

import (
	"context"
	"errors"
	"os"

	"github.com/weirbuild/weir/workerd/supervise"
)

// probes try the protections; see Protection.Probe.
var probes = map[string]func(ctx context.Context, scratch string) error{
	Tmp: func(ctx context.Context, scratch string) error {
		return probeView(ctx, supervise.View{Mounts: []supervise.Mount{{Source: scratch, Target: "/tmp"}, {Target: "/dev/shm"}}})
	},
	IPC: func(ctx context.Context, _ string) error { return probeView(ctx, supervise.View{PrivateIPC: true}) },
	User: func(ctx context.Context, _ string) error {
		if os.Geteuid() != 0 {
			return errors.New("it needs root")
		}
		return probeView(ctx, supervise.View{Mounts: []supervise.Mount{{Source: "/etc/passwd", Target: "/etc/passwd", ReadOnly: true}}})
	},
}

// probeView has a real supervisor make the view.
func probeView(ctx context.Context, view supervise.View) error {
	r, err := supervise.New(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	if r.FallbackReason != nil {
		return r.FallbackReason
	}
	return r.ProbeView(ctx, view)
}
