package isolation

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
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
	UserNamespace: probeUserNamespace,
	Seccomp:       func(context.Context, string) error { return runc.ProbeSeccomp() },
}

func probeUserNamespace(_ context.Context, scratch string) error {
	if os.Geteuid() != 0 {
		return errors.New("it needs root")
	}
	ids := UIDRange{userns.FirstID, userns.LastID}
	if err := ids.checkUnused("/etc"); err != nil {
		return fmt.Errorf("containers use the ids %s, but %w", &ids, err)
	}
	return overlay.ProbeRemap(scratch)
}

// probeView checks that a real supervisor can set up the view's mounts and namespaces.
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
