package upload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/bootid"
	"github.com/weirbuild/weir/internal/fsutil"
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
	checkLimits      func() error // before much is packed
	packing, sending func(bytes, total int64)

	root   *os.Root
	layers []*pb.Manifest
	files  []tree.File // with those that were removed while a layer has them
	grown  []string    // see Result.Grown
}

// layerTimeout is how long the cluster keeps an upload that no job uses.
const layerTimeout = 24 * time.Hour

// pending is the layer of what has not been sent yet.
const pending = 0xff

// isConverted is the flag of a file that is sent with LF in place of CRLF.
const isConverted = 1

// sendChanges makes the stack equal to a directory's entries, usually with at most one new layer.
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
	hasNewStamps, err := s.readUnknown(ctx, doubtful)
	if err != nil {
		return err
	}
	before := s.listDigests()
	info, err := os.Stat(s.file)
	hasExpired := err == nil && time.Since(info.ModTime()) > layerTimeout // asking would reserve room for them
	s.dropLayers(slices.Repeat([]bool{hasExpired}, len(s.layers)))
	hasChanges := slices.ContainsFunc(s.files, isPending)
	isLost, err := s.renewAndSend(ctx, entries)
	if err == nil && slices.Contains(isLost, true) {
		hasChanges = true
		s.dropLayers(isLost)
		err = s.sendPending(ctx, entries)
	}
	if err != nil {
		return err
	}
	// If this fails, the next upload is larger.
	if hasChanges || hasNewStamps || !slices.Equal(before, s.listDigests()) {
		_ = layers.WriteList(s.file, s.layers, s.files)
	} else {
		_ = os.Chtimes(s.file, time.Time{}, time.Now())
	}
	return nil
}

// renewAndSend sends what is pending while it asks for the layers that it builds on, since those are rarely lost.
// It returns for each layer whether it is.
func (s *stack) renewAndSend(ctx context.Context, entries []bundle.Entry) (isLost []bool, err error) {
	isLost = make([]bool, len(s.layers))
	var renewals errgroup.Group
	for i, m := range s.layers {
		renewals.Go(func() error {
			isThere, err := s.store.Renew(ctx, m)
			isLost[i] = !isThere
			return err
		})
	}
	err = s.sendPending(ctx, entries)
	err = cmp.Or(renewals.Wait(), err)
	return append(isLost, make([]bool, len(s.layers)-len(isLost))...), err
}

func (s *stack) sendPending(ctx context.Context, entries []bundle.Entry) error {
	if len(s.layers) == 0 && !s.isGit {
		if err := s.sendLayer(ctx, entries, false); err != nil { // as without layers, so equal trees are stored once
			return err
		}
	}
	if !slices.ContainsFunc(s.files, isPending) {
		return nil
	}
	return s.sendLayer(ctx, entries, true)
}

func isPending(f tree.File) bool { return f.Layer == pending || f.TimeLayer == pending }

// listFiles describes the entries as they would be sent. All are pending, and regular files have no digest yet.
func (s *stack) listFiles(ctx context.Context, entries []bundle.Entry) error {
	s.files = make([]tree.File, 0, len(entries)+len(entries)/32) // with room for removed ones
	for i := range entries {
		e := &entries[i]
		f := layers.FileOf(e)
		f.Stamp, f.Layer, f.TimeLayer = e.Stamp(), pending, pending
		if !s.isGit {
			f.Time = e.ModTime.UnixNano()
		} else if !tree.IsInGit(f.Name) {
			continue
		}
		s.files = append(s.files, f)
	}
	s.saltStamps()
	return s.applyIndexModes(ctx, s.files)
}

// saltStamps makes all files count as unknown after a restart of the machine: a power cut may have undone an edit,
// and kept its times. So does a change of a .gitattributes, if that decides about their line ends.
func (s *stack) saltStamps() {
	salt := uint64(crc32.ChecksumIEEE([]byte(bootid.Read())))
	convertsLineEnds := slices.ContainsFunc(s.repositories, func(r repository) bool { return r.convertsLineEnds })
	for i := range s.files {
		f := &s.files[i]
		if convertsLineEnds && path.Base(f.Name) == ".gitattributes" {
			salt = fsutil.Stamp(f.Size, f.Time, 0, salt)
		}
	}
	for i := range s.files {
		if s.files[i].Stamp != 0 {
			s.files[i].Stamp ^= salt
		}
	}
}

// recallFiles adds what is remembered of the last upload. It returns the earlier versions of the files whose stamps
// cannot tell.
func (s *stack) recallFiles() (doubtful []tree.File, err error) {
	var removed []tree.File
	rest, hasBegun := s.files, false
	err = layers.WalkList(s.file, &s.layers, func(old *tree.File, _ int) {
		hasBegun = true
		for len(rest) > 0 && rest[0].Name != old.Name && tree.CompareNames(rest[0].Name, old.Name) < 0 {
			rest = rest[1:]
		}
		isThere := len(rest) > 0 && rest[0].Name == old.Name
		switch {
		case !isThere && old.Type == tree.Absent:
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
	if len(removed) > 0 {
		s.files = append(s.files, removed...)
		tree.Sort(s.files)
	}
	return doubtful, err
}

// keepLayers leaves a file where the cluster has it, if it has not changed.
func keepLayers(f, old *tree.File) {
	if !f.HasSameContent(old) {
		return
	}
	f.Layer = old.Layer
	if f.Time == old.Time {
		f.TimeLayer = old.TimeLayer
	}
}

// readUnknown reads the files that may be as they were, and reports whether it has learnt new stamps.
func (s *stack) readUnknown(ctx context.Context, doubtful []tree.File) (hasNewStamps bool, err error) {
	var unknown []*tree.File
	for i := range s.files {
		f := &s.files[i]
		if f.Type == tree.Regular && f.Digest == (tree.Digest{}) {
			unknown = append(unknown, f)
			hasNewStamps = hasNewStamps || f.Stamp != 0
		}
	}
	if err := s.convertLineEnds(ctx, unknown); err != nil {
		return false, err
	}
	for i := range doubtful {
		old := &doubtful[i]
		f := tree.Find(s.files, old.Name)
		if f.Size != old.Size {
			continue
		}
		f.Digest, err = digestFile(s.root, f)
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return false, err
		}
		keepLayers(f, old)
	}
	return hasNewStamps, nil
}

// entryCost is about what a name adds to a layer.
const entryCost = 100

// measureLayers returns how many bytes of each layer still count.
func (s *stack) measureLayers() []int64 {
	live := make([]int64, len(s.layers))
	for i := range s.files {
		f := &s.files[i]
		if f.Layer != pending {
			live[f.Layer] += f.Size + entryCost
		}
		if f.TimeLayer != pending && f.TimeLayer != f.Layer {
			live[f.TimeLayer] += entryCost
		}
	}
	return live
}

// dropLayers gives up the layers that are lost, those that are mostly out of date, and the smallest one if
// there is no room for a new one. What still counts of them becomes pending.
func (s *stack) dropLayers(isDropped []bool) {
	const negligibleBytes = 1 << 20
	live := s.measureLayers()
	count, smallest := 0, -1
	for i, m := range s.layers {
		isEmpty := live[i] == 0 && len(s.files) > 0
		isOutOfDate := m.Bytes-live[i] > max(2*live[i], negligibleBytes)
		if isDropped[i] || isEmpty || isOutOfDate {
			isDropped[i] = true
			continue
		}
		count++
		if smallest < 0 || live[i] <= live[smallest] {
			smallest = i
		}
	}
	if count >= s.most && slices.ContainsFunc(s.files, isPending) {
		isDropped[smallest] = true
	}
	// Without the first layer, little is left to save, and the stack can begin again.
	beginsAgain := len(s.layers) > 0 && isDropped[0] && live[0] == slices.Max(live)
	newPositions := slices.Repeat([]uint8{pending}, pending+1)
	var kept []*pb.Manifest
	for i, m := range s.layers {
		if !isDropped[i] && !beginsAgain {
			newPositions[i] = uint8(len(kept))
			kept = append(kept, m)
		}
	}
	s.layers = kept
	for i := range s.files {
		f := &s.files[i]
		f.Layer, f.TimeLayer = newPositions[f.Layer], newPositions[f.TimeLayer]
		if f.Layer == pending {
			f.TimeLayer = pending
		}
	}
	if len(kept) == 0 {
		s.files = slices.DeleteFunc(s.files, func(f tree.File) bool { return f.Type == tree.Absent })
	}
}

// isWhole reports whether the first layer is just what an upload without layers would be.
func (s *stack) isWhole() bool {
	return int64(len(s.files)) == s.layers[0].Files && !slices.ContainsFunc(s.files, func(f tree.File) bool { return f.Layer != 0 || f.Type == tree.Absent })
}

func (s *stack) listDigests() (digests []string) {
	for _, m := range s.layers {
		digests = append(digests, bundle.Digest(m))
	}
	return digests
}

// openFile returns a file's content as it is sent.
func openFile(root *os.Root, f *tree.File) (io.ReadCloser, error) {
	if f.Flags&isConverted != 0 {
		text, err := readConverted(root, f.Name)
		return io.NopCloser(bytes.NewReader(text)), err
	}
	file, err := tree.Open(root, f.Name)
	return file, explainReadError(f.Name, err)
}

func readConverted(root *os.Root, name string) ([]byte, error) {
	text, err := tree.ReadFile(root, name, bundle.MaxBytes)
	return toLF(text), explainReadError(name, err)
}

func explainReadError(name string, err error) error {
	if tree.IsGone(err) || errors.Is(err, tree.ErrNotRegular) {
		err = bundle.ErrChanged
	}
	if err != nil {
		return fmt.Errorf("read %q: %w", name, err)
	}
	return nil
}

func digestFile(root *os.Root, f *tree.File) (tree.Digest, error) {
	content, err := openFile(root, f)
	if err != nil {
		return tree.Digest{}, err
	}
	defer content.Close()
	digest, _, err := tree.DigestContent(content)
	return digest, err
}
