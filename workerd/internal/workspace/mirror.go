package workspace

import (
	"cmp"
	"context"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// Mirror is Apply for a directory in which no job runs: afterwards it has the upload and nothing else. last lists all
// that is in it, by digests and by positions in lastLayers. accept first gets the names that will be removed or written,
// and may refuse them. Mirror sets no times. After an error, it may be called again with the same list.
func Mirror(ctx context.Context, root *os.Root, last []tree.File, lastLayers []string, upload *layers.Tree, accept func(changed []string) error) (*Update, error) {
	if err := digestDoubtful(ctx, &Record{State: State{Layers: lastLayers}, files: last}, upload); err != nil {
		return nil, err
	}
	var changed, removed []string
	var written []*tree.File
	for old, f := range tree.Diff(last, upload.Files) {
		changed = append(changed, cmp.Or(old, f).Name)
		if old != nil {
			removed = append(removed, old.Name)
		}
		if f != nil {
			written = append(written, f)
		}
	}
	if err := accept(changed); err != nil {
		return nil, err
	}
	for _, name := range removed {
		if err := root.RemoveAll(name); err != nil {
			return nil, err
		}
	}
	u := &Update{Record: &Record{files: upload.Files}}
	if err := u.writeFiles(ctx, root, upload, written, nil); err != nil {
		return nil, err
	}
	if layers.Digest(u.files) != upload.Digest {
		return nil, ErrOtherFiles
	}
	return u, nil
}
