package upload

import (
	"context"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// SendWhole uploads a directory as one bundle, for a pool whose workers may be too old for layers.
// It sets the upload's id in req. o.Selected must be set. For isCheckout, see Options.
func SendWhole(
	ctx context.Context, cl *client.Client, req *pb.SubmitRequest, dir string, isCheckout bool, o client.UploadOptions,
) (*Result, error) {
	resolved, err := ResolveDir(dir)
	if err != nil {
		return nil, err
	}
	r := &Result{Dir: resolved, StartedAt: time.Now()}
	selected := o.Selected
	o.Selected = func(s *bundle.Selection) error {
		r.files = make([]tree.File, len(s.Entries))
		r.Grown = nil
		for i := range s.Entries {
			r.files[i] = layers.FileOf(&s.Entries[i])
			r.files[i].Time = s.Entries[i].ModTime.UnixNano()
		}
		if isCheckout {
			levelCheckoutTimes(ctx, resolved, s)
		}
		return selected(s)
	}
	o.Digested = func(name string, sum tree.Digest) { tree.Find(r.files, name).Digest = sum }
	o.Grown = func(name string, _ int64) { r.Grown = append(r.Grown, name) }
	if err := cl.UploadDir(ctx, req, dir, o); err != nil {
		return nil, err
	}
	r.ID = req.Spec.Upload
	return r, nil
}
