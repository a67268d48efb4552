package dirsync

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// readSentFiles calls read with the content of some regular files of an upload, in any order.
func readSentFiles(ctx context.Context, upload *layers.Tree, files []*tree.File, read func(*tree.File, io.Reader) error) error {
	for layer, wanted := range groupByLayer(upload, files) {
		if len(wanted) == 0 {
			continue
		}
		isWanted := func(name string) bool { return wanted[name] != nil }
		err := upload.Readers[layer].ReadFiles(ctx, isWanted, func(e *bundle.Entry, content io.Reader) error {
			return read(wanted[e.Name], content)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func groupByLayer(upload *layers.Tree, files []*tree.File) []map[string]*tree.File {
	groups := make([]map[string]*tree.File, len(upload.Readers))
	for _, f := range files {
		if groups[f.Layer] == nil {
			groups[f.Layer] = map[string]*tree.File{}
		}
		groups[f.Layer][f.Name] = f
	}
	return groups
}

// digestSuspects finds the digests of the upload's files that may be on disk already, or that a refused change or a step may
// override. If a file comes from the same layer as before, it is the same; otherwise only its content can tell.
func digestSuspects(ctx context.Context, last *Record, upload *layers.Tree) error {
	var suspects []*tree.File
	keptChanges := last.indexKeptChanges()
	for old, f := range tree.Pair(last.files, upload.Files) {
		if f == nil || f.Type != tree.Regular {
			continue
		}
		if _, isOfStep := keptChanges[f.Name]; isOfStep {
			suspects = append(suspects, f)
			continue
		}
		if old == nil {
			continue
		}
		hasSameSize := old.Type == tree.Regular && old.Size == f.Size
		hasSameLayer := int(old.Layer) < len(last.Layers) && last.Layers[old.Layer] == upload.Layers[f.Layer]
		switch {
		case hasSameSize && hasSameLayer:
			f.Digest = old.Digest
		case hasSameSize, old.Flags&(byLastCommand|onlyHere) != 0:
			suspects = append(suspects, f)
		}
	}
	return readSentFiles(ctx, upload, suspects, func(f *tree.File, content io.Reader) (err error) {
		f.Digest, _, err = tree.DigestContent(content)
		return err
	})
}

// readSmallFiles returns the content of some regular files of an upload by their names.
func readSmallFiles(ctx context.Context, upload *layers.Tree, files []*tree.File) (map[string][]byte, error) {
	const maxTotalBytes = 256 << 20
	texts := map[string][]byte{}
	left := int64(maxTotalBytes)
	err := readSentFiles(ctx, upload, files, func(f *tree.File, content io.Reader) (err error) {
		texts[f.Name], err = io.ReadAll(io.LimitReader(content, min(left, maxSmallFileBytes)))
		left -= int64(len(texts[f.Name]))
		return err
	})
	return texts, err
}

// ReadReport returns the client's report in an upload. It is empty if there is none.
func ReadReport(ctx context.Context, upload *layers.Tree) (*layers.Report, error) {
	report := &layers.Report{}
	f := tree.Find(upload.Files, layers.ReportName)
	if f == nil || f.Type != tree.Regular || f.Size > maxSmallFileBytes {
		return report, nil
	}
	texts, err := readSmallFiles(ctx, upload, []*tree.File{f})
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(texts[f.Name], report); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", f.Name, err)
	}
	return report, nil
}
