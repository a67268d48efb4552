package bundle

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// A bundle is a tar stream followed by an index, which lists each entry with its offset in the stream. Both are
// cut into pieces that are compressed one by one, and the manifest lists the pieces. So a reader can fetch the
// index, and then only the pieces of the files that it wants.

const copyBufferBytes = 256 << 10

// ErrChanged is wrapped by the error that Pack returns if a file has changed since it was selected.
var ErrChanged = errors.New("it changed while it was being packed")

// PackOptions are the options of Pack.
type PackOptions struct {
	// NoTimes keeps only what git would: no times, no hard links, and the modes 0644 and 0755.
	// Equal content then has an equal digest.
	NoTimes bool
	// Progress, if set, is called often with the number of content bytes packed so far.
	Progress func(bytes int64)
	// CheckFile, if set, is called for each regular file that was opened. An error from it fails
	// Pack.
	CheckFile func(fs.FileInfo) error
	// Open, if set, is asked for the content of each file. If it returns nil, the file is read from the root.
	// It may correct the entry's Size.
	Open func(*Entry) (io.ReadCloser, error)
	// Digested, if set, is called with the SHA-256 of each file as it was packed.
	Digested func(name string, sum [sha256.Size]byte)
	// Grown, if set, allows a file to grow after it was selected, even while it is read, as a log
	// does. The file is packed as it was at one moment, and Grown is called with the packed size.
	Grown func(name string, size int64)
	// Split, if set, gets an upper estimate of the bundle's uncompressed size, and returns what cuts it into pieces.
	Split func(expectedBytes int64) SplitFunc
}

// SplitFunc gets the next uncompressed bytes of a bundle. It returns after how many of them the piece
// ends, or -1. The next call begins with the rest.
type SplitFunc func(data []byte) int

// Packed is a bundle in a scratch file. It is valid while that file is open.
type Packed struct {
	Manifest *pb.Manifest

	file    *os.File
	offsets []int64
}

// NewPacked returns the Packed whose pieces follow each other in file.
func NewPacked(m *pb.Manifest, file *os.File) *Packed {
	p := &Packed{Manifest: m, file: file, offsets: make([]int64, 1)}
	for i, piece := range m.Pieces {
		p.offsets = append(p.offsets, p.offsets[i]+piece.StoredBytes)
	}
	return p
}

// Piece returns the stored bytes of piece i. Several pieces may be read at once.
func (p *Packed) Piece(i int) *io.SectionReader {
	return io.NewSectionReader(p.file, p.offsets[i], p.Manifest.Pieces[i].StoredBytes)
}

// ReadPiece is a FetchFunc for the packed bundle.
func (p *Packed) ReadPiece(_ context.Context, i int) ([]byte, error) {
	stored := make([]byte, p.Manifest.Pieces[i].StoredBytes)
	_, err := io.ReadFull(p.Piece(i), stored)
	return stored, err
}

// Pack writes the selected entries of root to file, from its start. The caller closes and removes
// the file, which must not be among the entries.
func Pack(ctx context.Context, root *os.Root, selection *Selection, file *os.File, options PackOptions) (*Packed, error) {
	pieces, err := newPieceWriter(file, estimateStreamBytes(selection))
	if err != nil {
		return nil, err
	}
	defer pieces.close()
	if options.Split != nil {
		pieces.split = options.Split(estimateStreamBytes(selection))
	}
	p := &packer{
		cursor:  newCursor(root),
		tar:     tar.NewWriter(pieces),
		copier:  newCopier(options.Progress),
		added:   selection.added,
		options: options,
	}
	defer p.cursor.close()

	// Write the tar stream. Note each entry's packed size, since the options Open and Grown may change it.
	offsets := make([]int64, len(selection.Entries))
	sizes := make([]int64, len(selection.Entries))
	for i, e := range selection.Entries {
		e = options.adjustEntry(e)
		offsets[i] = pieces.written
		if err := p.writeEntry(ctx, &e); err != nil {
			return nil, err
		}
		sizes[i] = e.Size
	}
	if err := p.tar.Close(); err != nil {
		return nil, err
	}

	// Write the index, which begins in a piece of its own.
	if err := pieces.cutPiece(); err != nil {
		return nil, err
	}
	streamPieces := pieces.started
	record := appendIndexHeader(nil)
	if _, err := pieces.Write(record); err != nil {
		return nil, err
	}
	for i, e := range selection.Entries {
		e = options.adjustEntry(e)
		e.offset = offsets[i]
		e.Size = sizes[i]
		record = appendIndexEntry(record[:0], &e)
		if _, err := pieces.Write(record); err != nil {
			return nil, err
		}
	}

	packed, err := pieces.finishPieces()
	if err != nil {
		return nil, err
	}
	m := packed.Manifest
	m.IndexPieces = uint32(len(m.Pieces) - streamPieces)
	m.Files = selection.Files()
	m.Bytes = p.copier.copied
	if err := CheckManifest(m); err != nil {
		return nil, err
	}
	return packed, nil
}

// estimateStreamBytes estimates the size of the selection's tar stream. It errs on the high side.
func estimateStreamBytes(selection *Selection) int64 {
	total := int64(trailerBytes)
	for _, e := range selection.Entries {
		total += e.Size + 5*blockBytes + 2*int64(len(e.Name)+len(e.Link))
	}
	return total
}

// adjustEntry applies the option NoTimes to an entry.
func (o PackOptions) adjustEntry(e Entry) Entry {
	if !o.NoTimes {
		return e
	}
	e.ModTime = time.Time{}
	if e.Type == HardLink {
		e.Type = File
		e.Link = ""
	}
	switch {
	case e.Type == Symlink:
	case e.Type == Dir || e.Mode&0o100 != 0:
		e.Mode = 0o755
	default:
		e.Mode = 0o644
	}
	return e
}

type packer struct {
	cursor  *cursor
	tar     *tar.Writer
	copier  *copier
	options PackOptions
	added   map[string][]byte
}

func (p *packer) writeEntry(ctx context.Context, e *Entry) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	if e.Type == File {
		err = p.writeFile(ctx, e)
	} else {
		err = p.tar.WriteHeader(e.tarHeader())
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotDirectory) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = ErrChanged
	}
	if err == nil {
		err = p.tar.Flush()
	}
	return describeError("pack", e.Name, err)
}

func (p *packer) writeFile(ctx context.Context, e *Entry) error {
	if content, isAdded := p.added[e.Name]; isAdded {
		return p.writeContent(ctx, e, bytes.NewReader(content), p.options.Digested)
	}
	if p.options.Open != nil {
		content, err := p.options.Open(e)
		if err != nil {
			return err
		}
		if content != nil {
			defer content.Close()
			return p.writeContent(ctx, e, content, p.options.Digested)
		}
	}
	return p.writeFromDisk(ctx, e)
}

func (p *packer) writeContent(ctx context.Context, e *Entry, content io.Reader, digested func(string, [sha256.Size]byte)) error {
	if err := p.tar.WriteHeader(e.tarHeader()); err != nil {
		return err
	}
	return p.copier.copyAndDigest(ctx, p.tar, content, e, digested)
}

// writeFromDisk packs a regular file. It returns ErrChanged if the file was replaced, or its size has changed
// since it was selected. With the option Grown, a file that was only appended to is packed as far as it went
// when it was opened.
func (p *packer) writeFromDisk(ctx context.Context, e *Entry) error {
	dir, base, err := p.cursor.enterParent(e.Name)
	if err != nil {
		return err
	}
	before, err := dir.Lstat(base)
	if err != nil {
		return err
	}
	selectedSize := e.Size
	if !before.Mode().IsRegular() || !p.allowsSize(selectedSize, before.Size()) {
		return ErrChanged
	}
	e.Size = before.Size()
	f, err := dir.OpenFile(base, os.O_RDONLY|openNonblocking|tree.LargeFile, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var packedSum [sha256.Size]byte
	var digested func(string, [sha256.Size]byte)
	if p.options.Digested != nil || p.options.Grown != nil {
		digested = func(_ string, sum [sha256.Size]byte) { packedSum = sum }
	}
	if err := p.writeContent(ctx, e, f, digested); err != nil {
		return err
	}
	// This check also detects a link or pipe that replaced the file just before it was opened.
	after, err := f.Stat()
	switch {
	case err != nil:
		return err
	case !os.SameFile(before, after) || !after.Mode().IsRegular() || !p.allowsSize(e.Size, after.Size()):
		return ErrChanged
	case after.Size() > e.Size && !beginsWith(f, e.Size, packedSum): // The file was rewritten, not just appended to.
		return ErrChanged
	case after.Size() > selectedSize:
		p.options.Grown(e.Name, e.Size)
	}
	if p.options.Digested != nil {
		p.options.Digested(e.Name, packedSum)
	}
	if p.options.CheckFile != nil {
		return p.options.CheckFile(after)
	}
	return nil
}

func (p *packer) allowsSize(earlier, now int64) bool {
	return now == earlier || (now > earlier && p.options.Grown != nil)
}

// beginsWith reports whether the first size bytes of f have the SHA-256 digest sum.
func beginsWith(f *os.File, size int64, sum [sha256.Size]byte) bool {
	digest, _, err := tree.DigestContent(io.NewSectionReader(f, 0, size))
	return err == nil && digest == sum
}

// copier copies the content of files through one buffer, and reports its progress.
type copier struct {
	buffer   []byte
	copied   int64
	progress func(int64)
}

func newCopier(progress func(int64)) *copier {
	return &copier{buffer: make([]byte, copyBufferBytes), progress: progress}
}

func (c *copier) copyBytes(ctx context.Context, w io.Writer, r io.Reader, size int64) error {
	for size > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := io.ReadFull(r, c.buffer[:min(size, copyBufferBytes)])
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		if _, err := w.Write(c.buffer[:n]); err != nil {
			return err
		}
		size -= int64(n)
		c.copied += int64(n)
		if c.progress != nil {
			c.progress(c.copied)
		}
	}
	return nil
}

// copyAndDigest copies a file's content, and reports its digest if digested is not nil.
func (c *copier) copyAndDigest(
	ctx context.Context,
	to io.Writer,
	from io.Reader,
	e *Entry,
	digested func(string, [sha256.Size]byte),
) error {
	if digested == nil {
		return c.copyBytes(ctx, to, from, e.Size)
	}
	sum := sha256.New()
	err := c.copyBytes(ctx, io.MultiWriter(to, sum), from, e.Size)
	if err == nil {
		digested(e.Name, [sha256.Size]byte(sum.Sum(nil)))
	}
	return err
}
