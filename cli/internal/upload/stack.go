package upload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// stack is the layers in which the cluster has a directory. For each name only its last mention counts, so
// any layer can be dropped if the next one repeats what still counts of it.
type stack struct {
	store            Store
	dir              string
	file             string // where it is remembered
	most             int    // layers
	isGit            bool   // it has only the names in .git, and no times
	repositories     []repository
	packing, sending func(bytes, total int64)

	root   *os.Root
	layers []*pb.Manifest
	files  []tree.File // with those that were removed while a layer has them
}

// layerTimeout is how long the cluster keeps an upload that no job uses.
const layerTimeout = 24 * time.Hour

// pending is the layer of what has not been sent yet.
const pending = 0xff

// isConverted is the flag of a file that is sent with LF in place of CRLF.
const isConverted = 1

// sendChanges makes the stack equal to a directory's entries, with at most one new layer.
func (s *stack) sendChanges(ctx context.Context, entries []bundle.Entry) (err error) {
	if s.root, err = os.OpenRoot(s.dir); err != nil {
		return err
	}
	defer s.root.Close()
	if err := s.listFiles(ctx, entries); err != nil {
		return err
	}
	doubtful, err := s.recallFiles()
	if err != nil {
		return err
	}
	isLost := make([]bool, len(s.layers))
	info, err := os.Stat(s.file)
	hasExpired := err == nil && time.Since(info.ModTime()) > layerTimeout
	var renewals errgroup.Group
	for i, m := range s.layers {
		if isLost[i] = hasExpired; hasExpired { // asking would reserve room for it
			continue
		}
		renewals.Go(func() error {
			isThere, err := s.store.Renew(ctx, m)
			isLost[i] = !isThere
			return err
		})
	}
	hasNews, err := s.readUnknown(ctx, doubtful)
	if err = cmp.Or(renewals.Wait(), err); err != nil {
		return err
	}
	s.dropLayers(isLost)
	if len(s.layers) == 0 && !s.isGit {
		hasNews = true
		if err := s.sendLayer(ctx, entries, false); err != nil { // as without layers, so equal trees are stored once
			return err
		}
	}
	if slices.ContainsFunc(s.files, isPending) {
		if hasNews, err = true, s.sendLayer(ctx, entries, true); err != nil {
			return err
		}
	}
	// If this fails, the next upload is larger.
	if !hasNews && !slices.Contains(isLost, true) {
		_ = os.Chtimes(s.file, time.Time{}, time.Now())
	} else {
		_ = layers.WriteList(s.file, s.layers, s.files)
	}
	return nil
}

func isPending(f tree.File) bool { return f.Layer == pending || f.TimeLayer == pending }

// listFiles describes the entries as they would be sent. All are pending, and regular files have no digest yet.
func (s *stack) listFiles(ctx context.Context, entries []bundle.Entry) error {
	s.files = make([]tree.File, 0, len(entries)+len(entries)/32) // with room for removed ones
	for i := range entries {
		e := &entries[i]
		f := layers.FileOf(e)
		if f.Stamp, f.Layer, f.TimeLayer = e.Stamp(), pending, pending; !s.isGit {
			f.Time = e.ModTime.UnixNano()
		} else if !tree.IsInGit(f.Name) {
			continue
		}
		s.files = append(s.files, f)
	}
	s.saltStamps(s.files)
	return s.applyIndexModes(ctx, s.files)
}

// recallFiles adds what is remembered of the last upload. It returns the earlier versions of the files whose stamps
// cannot tell.
func (s *stack) recallFiles() (doubtful []tree.File, err error) {
	var removed []tree.File
	rest, hasBegun := s.files, false
	err = layers.WalkList(s.file, &s.layers, func(old *tree.File, _ int) {
		for hasBegun = true; len(rest) > 0 && rest[0].Name != old.Name && bundle.CompareNames(rest[0].Name, old.Name) < 0; {
			rest = rest[1:]
		}
		switch isThere := len(rest) > 0 && rest[0].Name == old.Name; {
		case !isThere && old.Type == 0:
			removed = append(removed, *old)
		case !isThere:
			removed = append(removed, tree.File{Name: old.Name, Layer: pending, TimeLayer: pending})
		case rest[0].Type != tree.Regular:
			keepLayers(&rest[0], old)
		case rest[0].Stamp != 0 && rest[0].Stamp == old.Stamp:
			rest[0].Size, rest[0].Digest, rest[0].Flags = old.Size, old.Digest, old.Flags
			keepLayers(&rest[0], old)
		case old.Type == tree.Regular:
			doubtful = append(doubtful, *old)
		}
	})
	if err != nil && !hasBegun { // then everything is sent
		s.layers = nil
		return nil, nil
	}
	if s.files = append(s.files, removed...); len(removed) > 0 {
		tree.Sort(s.files)
	}
	return doubtful, err
}

// keepLayers leaves a file where the cluster has it, if it has not changed.
func keepLayers(f, old *tree.File) {
	if f.HasSameContent(old) {
		if f.Layer = old.Layer; f.Time == old.Time {
			f.TimeLayer = old.TimeLayer
		}
	}
}

// readUnknown reads the files that may be as they were, and reports whether it has learnt new stamps.
func (s *stack) readUnknown(ctx context.Context, doubtful []tree.File) (hasNews bool, err error) {
	var unknown []*tree.File
	for i := range s.files {
		if f := &s.files[i]; f.Type == tree.Regular && f.Digest == ([sha256.Size]byte{}) {
			unknown, hasNews = append(unknown, f), hasNews || f.Stamp != 0
		}
	}
	if err := s.convertLineEnds(ctx, unknown); err != nil {
		return false, err
	}
	for i := range doubtful {
		if f := tree.Find(s.files, doubtful[i].Name); f.Size == doubtful[i].Size {
			if f.Digest, err = digestFile(s.root, f); err != nil || ctx.Err() != nil {
				return false, cmp.Or(ctx.Err(), err)
			}
			keepLayers(f, &doubtful[i])
		}
	}
	return hasNews, nil
}

// entryCost is about what a name adds to a layer.
const entryCost = 100

// dropLayers gives up the layers that are lost, those that are mostly out of date, and the smallest one if
// there is no room for a new one. What still counts of them becomes pending.
func (s *stack) dropLayers(isDropped []bool) {
	const negligibleBytes = 1 << 20
	live, hasChanges := make([]int64, len(s.layers)), false
	for i := range s.files {
		f := &s.files[i]
		if hasChanges = hasChanges || isPending(*f); f.Layer != pending {
			live[f.Layer] += f.Size + entryCost
		}
		if f.TimeLayer != pending && f.TimeLayer != f.Layer {
			live[f.TimeLayer] += entryCost
		}
	}
	count, smallest := 0, -1
	for i, m := range s.layers {
		isEmpty := live[i] == 0 && len(s.files) > 0
		if isDropped[i] = isDropped[i] || isEmpty || m.Bytes-live[i] > max(2*live[i], negligibleBytes); !isDropped[i] {
			if count++; smallest < 0 || live[i] <= live[smallest] {
				smallest = i
			}
		}
	}
	if count >= s.most && hasChanges {
		isDropped[smallest] = true
	}
	next, kept := slices.Repeat([]uint8{pending}, pending+1), s.layers[:0]
	for i, m := range s.layers {
		// Without the first layer, little is left to save, and the stack can begin again.
		if !isDropped[i] && (!isDropped[0] || live[0] < slices.Max(live)) {
			next[i], kept = uint8(len(kept)), append(kept, m)
		}
	}
	s.layers = kept
	for i := range s.files {
		f := &s.files[i]
		if f.Layer, f.TimeLayer = next[f.Layer], next[f.TimeLayer]; f.Layer == pending {
			f.TimeLayer = pending
		}
	}
	if len(kept) == 0 {
		s.files = slices.DeleteFunc(s.files, func(f tree.File) bool { return f.Type == 0 })
	}
}

// isWhole reports whether the first layer is just what an upload without layers would be.
func (s *stack) isWhole() bool {
	return int64(len(s.files)) == s.layers[0].Files && !slices.ContainsFunc(s.files, func(f tree.File) bool { return f.Layer != 0 || f.Type == 0 })
}

func (s *stack) listDigests() (digests []string) {
	for _, m := range s.layers {
		digests = append(digests, bundle.Digest(m))
	}
	return digests
}

// openFile returns a file's content as it is sent.
func openFile(root *os.Root, f *tree.File) (io.ReadCloser, error) {
	file, err := root.OpenFile(f.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %q: %w", f.Name, bundle.ErrChanged)
	}
	if err != nil || f.Flags&isConverted == 0 {
		return file, err
	}
	defer file.Close()
	text, err := io.ReadAll(file)
	return io.NopCloser(bytes.NewReader(toLF(text))), err
}

func digestFile(root *os.Root, f *tree.File) (digest [sha256.Size]byte, err error) {
	content, err := openFile(root, f)
	if err != nil {
		return digest, err
	}
	defer content.Close()
	sum := sha256.New()
	_, err = io.CopyBuffer(sum, struct{ io.Reader }{content}, make([]byte, min(max(f.Size, 512), 64<<10)))
	return [sha256.Size]byte(sum.Sum(nil)), err
}
