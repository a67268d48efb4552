package transfer

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// ReadLayers opens a layered upload and calls use with its tree. It may call use again after an
// outage of the cluster. use reports whether it has read the whole upload.
func (a *Attempt) ReadLayers(ctx context.Context, log io.Writer, use func(context.Context, *layers.Tree) (isWhole bool, err error)) error {
	spec := a.grant.Spec.GetLayers()
	ids := append([]string{a.grant.Files.GetSource()}, a.grant.Files.GetMoreLayers()...)
	return a.readAllNeeded(ctx, ids, "the uploaded directory", log, func(ctx context.Context, readers []*bundle.Reader) (bool, error) {
		limits := a.grant.Limits()
		// allow twice the limits, since .git comes in addition to the files
		limits.Files, limits.Bytes = 2*limits.Files, 2*limits.Bytes
		upload, err := layers.Open(ctx, spec, readers, limits)
		if err != nil {
			return false, err
		}
		return use(ctx, upload)
	})
}
