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
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/sys/bootid"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Each file of a stack has two layer numbers: Layer has its content, and TimeLayer has its modification time
// or its removal. A number is Pending if that part has yet to be sent. An upload starts with all files
// pending, and takes over the saved numbers of those that are unchanged. It then drops the layers that are
// not worth keeping, which makes their files pending again, and sends all that is pending as a new layer.
//
// A file is unchanged if its stamp, a hash of its metadata, is as saved. Otherwise its content decides.

// stack is the list of layers in which the cluster stores a directory. For each name only the last
// layer that mentions it counts, so any layer can be dropped if a new layer repeats its entries
// that still count.
type stack struct {
	store            Store
	dir              string
	file             string // the local file that saves the stack between uploads
	maxLayers        int    // the maximum number of layers
	isGit            bool   // the stack holds only names in .git, without modification times
	repositories     []gitexport.Repository
	findChunks       FindChunksFunc // nil: the stack borrows nothing
	replacesDonors   bool           // send in ordinary layers what an earlier try has borrowed
	repositoryNames  []string       // the top directories of the tree's repositories
	checkLimits      func() error   // called before packing a large layer
	packing, sending func(bytes, total int64)

	root   *os.Root
	layers []*pb.Manifest
	files  []tree.File // includes removed files for as long as a layer still has them
	grown  []string    // the files that have grown while they were sent
	// borrowed holds the bundles that store the first layer, if that borrows: its recipe, and then its donors.
	borrowed []*pb.Manifest
}

// layerTimeout is how long the cluster keeps an upload that no job uses.
const layerTimeout = 24 * time.Hour

// Pending is the layer number of a file or time that has not been sent yet.
const Pending = 0xff

// IsConverted is the flag of a file that is sent with LF in place of CRLF.
const IsConverted = 1

// sendChanges uploads what is needed to make the stack match a directory's entries. That is usually
// at most one new layer.
func (s *stack) sendChanges(ctx context.Context, entries []bundle.Entry) (err error) {
	if s.root, err = os.OpenRoot(s.dir); err != nil {
		return err
	}
	defer s.root.Close()

	// Find out which files have changed since the last upload.
	if err := s.listFiles(ctx, entries); err != nil {
		return err
	}
	suspects, err := s.recallFiles()
	if err != nil {
		return err
	}
	hasNewStamps, err := s.readUnknown(ctx, suspects)
	if err != nil {
		return err
	}
	before := s.listDigests()
	info, err := os.Stat(s.file)
	// Assume that old layers have expired. Asking the cluster for them would reserve room for them.
	hasExpired := err == nil && time.Since(info.ModTime()) > layerTimeout
	isDropped := slices.Repeat([]bool{hasExpired || s.shouldBorrowAgain()}, len(s.layers))
	if s.replacesDonors && s.borrowed != nil && len(s.layers) > 0 {
		isDropped[0] = true
	}
	s.dropLayers(isDropped)
	hasChanges := slices.ContainsFunc(s.files, isPending)

	// Send the pending files. If the cluster turns out to have lost a layer, send that layer's files too.
	isLost, err := s.renewAndSend(ctx, entries)
	if err == nil && slices.Contains(isLost, true) {
		hasChanges = true
		s.dropLayers(isLost)
		err = s.sendPending(ctx, entries)
	}
	if err != nil {
		return err
	}
	// Save the state, and ignore errors: without it, the next upload is merely larger.
	switch {
	case s.replacesDonors: // the next upload should borrow again
		_ = os.Remove(s.file)
	case hasChanges || hasNewStamps || !slices.Equal(before, s.listDigests()):
		_ = layers.WriteList(s.file, s.savedHeader(), s.files)
	default:
		_ = os.Chtimes(s.file, time.Time{}, time.Now())
	}
	return nil
}

// renewAndSend renews the existing layers and sends the pending changes at the same time, because
// layers are rarely lost. It reports for each layer whether the cluster has lost it.
func (s *stack) renewAndSend(ctx context.Context, entries []bundle.Entry) (isLost []bool, err error) {
	isLost = make([]bool, len(s.layers))
	var renewals errgroup.Group
	var mu sync.Mutex
	for i := range s.layers {
		parts := s.layers[i : i+1]
		if i == 0 && s.borrowed != nil {
			parts = s.borrowed
		}
		for _, m := range parts {
			renewals.Go(func() error {
				isThere, err := s.store.Renew(ctx, m)
				mu.Lock()
				defer mu.Unlock()
				isLost[i] = isLost[i] || !isThere
				return err
			})
		}
	}
	err = s.sendPending(ctx, entries)
	err = cmp.Or(renewals.Wait(), err)
	return append(isLost, make([]bool, len(s.layers)-len(isLost))...), err
}

func (s *stack) sendPending(ctx context.Context, entries []bundle.Entry) error {
	if s.beginBorrowing(ctx) {
		if err := s.sendLayer(ctx, entries, layerForm{borrows: true, hasListing: s.isGit}); err != nil {
			return err
		}
	}
	if len(s.layers) == 0 && !s.isGit {
		// The first layer has no listing. It is then identical to an upload without layers, so the
		// cluster stores equal trees only once.
		if err := s.sendLayer(ctx, entries, layerForm{}); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(s.files, isPending) {
		return nil
	}
	return s.sendLayer(ctx, entries, layerForm{hasListing: true})
}

func isPending(f tree.File) bool { return f.Layer == Pending || f.TimeLayer == Pending }

// listFiles fills s.files from entries. All files start as pending, and regular files have no
// digest yet.
func (s *stack) listFiles(ctx context.Context, entries []bundle.Entry) error {
	s.files = make([]tree.File, 0, len(entries)+len(entries)/32) // leave room for entries of removed files
	for i := range entries {
		e := &entries[i]
		f := layers.FileOf(e)
		f.Stamp = e.Stamp()
		f.Layer = Pending
		f.TimeLayer = Pending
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

// saltStamps mixes the boot id into each file's stamp, the hash of its metadata, so that all files
// are read again after a reboot. A power cut may have undone an edit but kept its times. If line
// endings are converted, a change to a .gitattributes also invalidates all stamps.
func (s *stack) saltStamps() {
	salt := uint64(crc32.ChecksumIEEE([]byte(bootid.Read())))
	convertsLineEnds := slices.ContainsFunc(s.repositories, func(r gitexport.Repository) bool { return r.ConvertsLineEnds })
	for i := range s.files {
		f := &s.files[i]
		if convertsLineEnds && path.Base(f.Name) == ".gitattributes" {
			salt = osfile.Stamp(f.Size, f.Time, 0, salt)
		}
	}
	for i := range s.files {
		if s.files[i].Stamp != 0 {
			s.files[i].Stamp ^= salt
		}
	}
}

// recallFiles merges the saved state of the last upload into s.files. It returns the saved versions
// of the files whose stamps do not prove them unchanged, and which must be read to compare.
func (s *stack) recallFiles() (suspects []tree.File, err error) {
	var removed []tree.File
	rest := s.files
	hasBegun := false
	err = layers.WalkList(s.file, s.savedHeader(), func(old *tree.File, _ int) {
		hasBegun = true
		for len(rest) > 0 && rest[0].Name != old.Name && tree.CompareNames(rest[0].Name, old.Name) < 0 {
			rest = rest[1:]
		}
		isThere := len(rest) > 0 && rest[0].Name == old.Name
		switch {
		case !isThere && old.Type == tree.Absent:
			removed = append(removed, *old)
		case !isThere:
			removed = append(removed, tree.File{Name: old.Name, Layer: Pending, TimeLayer: Pending})
		case rest[0].Type != tree.Regular:
			keepLayers(&rest[0], old)
		case rest[0].Stamp != 0 && rest[0].Stamp == old.Stamp:
			rest[0].Size, rest[0].Digest, rest[0].Flags = old.Size, old.Digest, old.Flags
			keepLayers(&rest[0], old)
		case old.Type == tree.Regular:
			suspects = append(suspects, *old)
		}
	})
	if err != nil && !hasBegun { // no usable state, so send everything
		s.layers = nil
		return nil, nil
	}
	if len(removed) > 0 {
		s.files = append(s.files, removed...)
		tree.Sort(s.files)
	}
	return suspects, err
}

// keepLayers copies the layer numbers from old to f if the file is unchanged, so that it is not
// sent again.
func keepLayers(f, old *tree.File) {
	if !f.HasSameContent(old) {
		return
	}
	f.Layer = old.Layer
	if f.Time == old.Time {
		f.TimeLayer = old.TimeLayer
	}
}

// readUnknown reads the suspect files whose size is unchanged, to find out whether their content
// changed. It reports whether any file has a new stamp that is worth saving.
func (s *stack) readUnknown(ctx context.Context, suspects []tree.File) (hasNewStamps bool, err error) {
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
	for i := range suspects {
		old := &suspects[i]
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

// EntryCost is roughly how many bytes a file's entry adds to a layer, apart from its content.
const EntryCost = 100

// measureLayers returns how many bytes of each layer are still in use, and not replaced by later
// layers.
func (s *stack) measureLayers() []int64 {
	live := make([]int64, len(s.layers))
	for i := range s.files {
		f := &s.files[i]
		if f.Layer != Pending {
			live[f.Layer] += f.Size + EntryCost
		}
		if f.TimeLayer != Pending && f.TimeLayer != f.Layer {
			live[f.TimeLayer] += EntryCost
		}
	}
	return live
}

// dropLayers drops the layers marked in isDropped, the layers that are mostly out of date, and the
// smallest layer if there is no room for a new one. Files that were still in use in a dropped layer
// become pending.
func (s *stack) dropLayers(isDropped []bool) {
	const negligibleBytes = 1 << 20
	live := s.measureLayers()
	count := 0
	smallest := -1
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
	if count >= s.maxLayers && slices.ContainsFunc(s.files, isPending) {
		isDropped[smallest] = true
	}
	// If the first layer is dropped and is the largest, keeping the rest saves little, so start a
	// new stack. But the layers of a first try keep their room in the cluster, so a second try uses them.
	dropsLargestFirst := len(s.layers) > 0 && isDropped[0] && live[0] == slices.Max(live)
	beginsAgain := dropsLargestFirst && !s.replacesDonors
	newPositions := slices.Repeat([]uint8{Pending}, Pending+1)
	var kept []*pb.Manifest
	for i, m := range s.layers {
		if !isDropped[i] && !beginsAgain {
			newPositions[i] = uint8(len(kept))
			kept = append(kept, m)
		}
	}
	s.layers = kept
	if newPositions[0] == Pending {
		s.borrowed = nil
	}
	for i := range s.files {
		f := &s.files[i]
		f.Layer = newPositions[f.Layer]
		f.TimeLayer = newPositions[f.TimeLayer]
		if f.Layer == Pending {
			f.TimeLayer = Pending
		}
	}
	if len(kept) == 0 {
		s.files = slices.DeleteFunc(s.files, func(f tree.File) bool { return f.Type == tree.Absent })
	}
}

// isWhole reports whether the first layer alone has the whole directory, exactly as an upload
// without layers would.
func (s *stack) isWhole() bool {
	return s.borrowed == nil && int64(len(s.files)) == s.layers[0].Files &&
		!slices.ContainsFunc(s.files, func(f tree.File) bool { return f.Layer != 0 || f.Type == tree.Absent })
}

func (s *stack) listDigests() (digests []string) {
	for _, m := range s.layers {
		digests = append(digests, bundle.Digest(m))
	}
	return digests
}

// openFile returns a file's content as it is sent.
func openFile(root *os.Root, f *tree.File) (io.ReadCloser, error) {
	if f.Flags&IsConverted != 0 {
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
