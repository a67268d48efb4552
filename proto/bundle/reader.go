package bundle

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/weirbuild/weir/proto/pb"
)

// ErrNotFile is wrapped by OpenFile's error about a directory or symbolic link.
var ErrNotFile = errors.New("not a regular file")

// FetchFunc returns the stored bytes of a piece. It is called from several goroutines at once, and
// must return when ctx ends. The function does its own retries, and the Reader checks the digest.
type FetchFunc func(ctx context.Context, piece int) ([]byte, error)

// Reader reads a bundle that it does not trust. It is safe for concurrent use.
//
// A bundle is a tar stream followed by an index of its entries, cut into compressed pieces. The Reader fetches the
// index first. For files, it makes a plan, the list of the pieces that hold them, and fetches only those. It checks
// the tar header of each file that it reads against the index.
type Reader struct {
	manifest *pb.Manifest
	fetch    FetchFunc
	starts   []int64 // uncompressed offset of each piece, followed by the total size
	entries  atomic.Pointer[[]Entry]

	parallelism func() int // may be nil
}

// NewReader checks the manifest and returns a Reader for the bundle. It fetches nothing yet.
// Of a CI step's bundle, it reads only the artifacts.
func NewReader(m *pb.Manifest, fetch FetchFunc) (*Reader, error) {
	m, _ = SplitChanges(m)
	if err := CheckManifest(m); err != nil {
		return nil, err
	}
	r := &Reader{manifest: m, fetch: fetch, starts: make([]int64, len(m.Pieces)+1)}
	for i, p := range m.Pieces {
		r.starts[i+1] = r.starts[i] + p.PlainBytes
	}
	return r, nil
}

// SetParallelism makes the reader ask a function how many pieces of 4 MiB to fetch at once, and to
// hold in memory. The default is four. Call it before the reader's other methods.
func (r *Reader) SetParallelism(countPieces func() int) { r.parallelism = countPieces }

// WrapFetch replaces the reader's FetchFunc with one that may call it. Call it before the reader's other methods.
func (r *Reader) WrapFetch(wrap func(FetchFunc) FetchFunc) { r.fetch = wrap(r.fetch) }

// HasSecretInReports reports whether the bundle's worker has found a secret in the summary of its test reports.
func (r *Reader) HasSecretInReports() bool { return r.manifest.SecretInReports }

// LeftOutFiles returns how many of a job's artifacts the bundle lacks, because the job's client had them already.
func (r *Reader) LeftOutFiles() int64 { return r.manifest.LeftOutFiles }

// streamBytes returns the uncompressed size of the tar stream, which is also the offset of the index.
func (r *Reader) streamBytes() int64 { return r.starts[firstIndexPiece(r.manifest)] }

// Entries returns the index, which it fetches once. The caller must not change it.
func (r *Reader) Entries(ctx context.Context) ([]Entry, error) {
	if entries := r.entries.Load(); entries != nil {
		return *entries, nil
	}
	pieces, err := r.openPieces(ctx, r.planRange(nil, r.streamBytes(), r.starts[len(r.starts)-1]))
	if err != nil {
		return nil, err
	}
	defer pieces.Close()
	pieces.position = r.streamBytes()
	entries, err := readIndex(pieces, r.manifest, r.streamBytes())
	if pieces.err != nil {
		return nil, pieces.err
	}
	if err != nil {
		return nil, err
	}
	r.entries.Store(&entries)
	return entries, nil
}

// KeepingOnePiece returns a reader that caches the first piece of file content that it fetches. A
// caller that reads one file and then all the others thus does not fetch that piece twice.
func (r *Reader) KeepingOnePiece() *Reader {
	type piece struct {
		number int
		stored []byte
	}
	var kept atomic.Pointer[piece]
	keeping := &Reader{manifest: r.manifest, starts: r.starts, parallelism: r.parallelism}
	keeping.entries.Store(r.entries.Load())
	keeping.fetch = func(ctx context.Context, number int) ([]byte, error) {
		if p := kept.Load(); p != nil && p.number == number {
			return p.stored, nil
		}
		stored, err := r.fetch(ctx, number)
		if err == nil && number < firstIndexPiece(r.manifest) {
			kept.CompareAndSwap(nil, &piece{number, stored})
		}
		return stored, err
	}
	return keeping
}

// ForgetEntries frees the memory of the index. The next call that needs it fetches it again.
func (r *Reader) ForgetEntries() { r.entries.Store(nil) }

// OpenFile returns the content and the entry of one file, and fetches only the pieces that hold it.
// Its error wraps fs.ErrNotExist if the bundle has no such name. The caller must close the content.
func (r *Reader) OpenFile(ctx context.Context, name string) (io.ReadCloser, Entry, error) {
	entries, err := r.Entries(ctx)
	if err != nil {
		return nil, Entry{}, err
	}
	i, found := findEntry(entries, name)
	if !found {
		return nil, Entry{}, describeError("open", name, fs.ErrNotExist)
	}
	e := entries[i]
	if e.Type == HardLink {
		i, _ = findEntry(entries, e.Link)
	} else if e.Type != File {
		return nil, Entry{}, describeError("open", name, ErrNotFile)
	}
	pieces, err := r.openPieces(ctx, r.planRange(nil, entries[i].offset, r.entryEnd(entries, i)))
	if err != nil {
		return nil, Entry{}, err
	}
	if err := r.readHeader(pieces, entries, i); err != nil {
		_ = pieces.Close()
		return nil, Entry{}, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(pieces, e.Size), pieces}, e, nil
}

// ReadFiles calls read with the content of each wanted regular file, in their order. It fetches only the
// pieces that hold them.
func (r *Reader) ReadFiles(ctx context.Context, isWanted func(name string) bool, read func(*Entry, io.Reader) error) error {
	entries, err := r.Entries(ctx)
	if err != nil {
		return err
	}
	var wanted, plan []int
	for i := range entries {
		if entries[i].Type == File && isWanted(entries[i].Name) {
			wanted = append(wanted, i)
			plan = r.planRange(plan, entries[i].offset, r.entryEnd(entries, i))
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	pieces, err := r.openPieces(ctx, plan)
	if err != nil {
		return err
	}
	defer pieces.Close()
	for _, i := range wanted {
		if err := r.readHeader(pieces, entries, i); err != nil {
			return err
		}
		if err := read(&entries[i], io.LimitReader(pieces, entries[i].Size)); err != nil {
			return err
		}
	}
	return nil
}

// entryEnd returns the offset after the content and padding of entry i.
func (r *Reader) entryEnd(entries []Entry, i int) int64 {
	if i+1 < len(entries) {
		return entries[i+1].offset
	}
	return r.streamBytes() - trailerBytes
}

// readHeader checks the tar header of entry i against the index, and leaves pieces positioned at
// the entry's content.
func (r *Reader) readHeader(pieces *pieceReader, entries []Entry, i int) error {
	e := &entries[i]
	content := r.entryEnd(entries, i) - e.paddedBytes()
	pieces.position = e.offset
	header, err := tar.NewReader(io.LimitReader(pieces, content-e.offset)).Next()
	if pieces.err != nil {
		return pieces.err
	}
	hasHeader := err == nil || errors.Is(err, tar.ErrInsecurePath)
	if !hasHeader || !e.matchesHeader(header) || pieces.position != content {
		return damagedf("its index and its content disagree about %q", e.Name)
	}
	return nil
}

// readTrailer checks that the tar stream ends where the index does.
func (r *Reader) readTrailer(pieces *pieceReader) error {
	pieces.position = r.streamBytes() - trailerBytes
	var trailer [trailerBytes]byte
	if _, err := io.ReadFull(pieces, trailer[:]); err != nil {
		return err
	}
	if trailer != [trailerBytes]byte{} {
		return damagedf("it has content that its index does not list")
	}
	return nil
}
