package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A file is the magic, the length of the header in four bytes, the header, the state as a zstd
// stream, and the SHA-256 of everything before it.
var magic = [8]byte{'W', 'E', 'I', 'R', 'S', 'N', 'A', 'P'}

// format is the version of what follows the header.
const format = 1

const (
	maxHeaderBytes = 64 << 10
	pieceSize      = 64 << 10
)

// ErrDamaged means that a file was changed or truncated after it was written.
var ErrDamaged = errors.New("the file is damaged or incomplete: use another snapshot")

// Write writes a snapshot file with the given header and state. It sets the header's format.
func Write(w io.Writer, header *pb.SnapshotFile, state io.WriterTo) error {
	sum := sha256.New()
	out := io.MultiWriter(w, sum)
	header.Format = format
	text, err := proto.Marshal(header)
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	begin := binary.BigEndian.AppendUint32(magic[:], uint32(len(text)))
	if _, err := out.Write(append(begin, text...)); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	packed, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	_, err = state.WriteTo(packed)
	if err = errors.Join(err, packed.Close()); err == nil {
		_, err = w.Write(sum.Sum(nil))
	}
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

// Reader reads the state in a file, as fsm.State wrote it. Read returns io.EOF only at the end
// of a whole file.
type Reader struct {
	Header *pb.SnapshotFile

	file  *checksumReader
	state *zstd.Decoder
	err   error
}

// HeaderBytes is how much of a file's start ParseHeader needs at most.
const HeaderBytes = len(magic) + 4 + maxHeaderBytes

var errNotSnapshot = errors.New("this is not a snapshot file written by weir")

// ParseHeader returns the header in the start of a file. It cannot tell whether the file is intact.
func ParseHeader(start []byte) (*pb.SnapshotFile, error) {
	if !bytes.HasPrefix(start, magic[:]) {
		return nil, errNotSnapshot
	}
	h, err := readHeader(bytes.NewReader(start))
	if isEOF(err) {
		err = ErrDamaged
	}
	return h, err
}

// Open reads the header of a file.
func Open(r io.Reader) (*Reader, error) {
	file := &checksumReader{from: bufio.NewReaderSize(r, pieceSize), sum: sha256.New()}
	if begin, err := file.from.Peek(len(magic)); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	} else if !bytes.Equal(begin, magic[:]) {
		return nil, errNotSnapshot
	}
	h, err := readHeader(file)
	if isEOF(err) {
		err = ErrDamaged
	}
	if err != nil {
		return nil, err
	}
	if h.Format > format {
		if _, err := io.Copy(io.Discard, file); err != nil {
			return nil, err // the checksum failed, so the format number may be wrong too
		}
		return nil, fmt.Errorf("the file has format %d and this program reads format %d: use weir %s or later", h.Format, format, h.Version)
	}
	state, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	return &Reader{Header: h, file: file, state: state}, nil
}

func readHeader(file io.Reader) (*pb.SnapshotFile, error) {
	var begin [len(magic) + 4]byte
	if _, err := io.ReadFull(file, begin[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(begin[len(magic):])
	if size > maxHeaderBytes {
		return nil, ErrDamaged
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(file, text); err != nil {
		return nil, err
	}
	h := new(pb.SnapshotFile)
	if proto.Unmarshal(text, h) != nil {
		return nil, ErrDamaged
	}
	return h, nil
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err = r.state.Read(p)
	switch {
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF): // end of the state; the checksum follows
		_, err = io.Copy(io.Discard, r.file)
	}
	switch {
	case r.file.err != nil: // the file could not be read, or is damaged
		err = r.file.err
	case err != nil:
		err = ErrDamaged
	default:
		err = io.EOF
	}
	r.err = err
	return n, err
}

// Close releases the reader's memory.
func (r *Reader) Close() { r.state.Close() }

// State reads the state to its end. It checks that this program understands it.
func (r *Reader) State() (*fsm.State, error) {
	if h := r.Header; h.FeatureLevel > fsm.FeatureLevel {
		if _, err := io.Copy(io.Discard, r.file); err != nil {
			return nil, err // the checksum failed, so the feature level may be wrong too
		}
		return nil, fmt.Errorf("the snapshot has feature level %d and this program supports %d: use weir %s or later",
			h.FeatureLevel, fsm.FeatureLevel, h.Version)
	}
	s := fsm.New()
	err := s.Restore(r)
	if r.err != nil && !errors.Is(r.err, io.EOF) {
		return nil, r.err // more specific than the decoder's error
	}
	return s, err
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// checksumReader reads a file without its trailing checksum, which it verifies at the end.
type checksumReader struct {
	from *bufio.Reader
	sum  hash.Hash
	err  error // the first error other than io.EOF
}

func (r *checksumReader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	ahead, err := r.from.Peek(min(len(p), pieceSize-sha256.Size) + sha256.Size)
	if n := len(ahead) - sha256.Size; n > 0 {
		copy(p, ahead[:n])
		r.sum.Write(ahead[:n])
		_, _ = r.from.Discard(n) // cannot fail: these bytes are buffered
		return n, nil
	}
	switch {
	case err == nil: // p is empty
		return 0, nil
	case !errors.Is(err, io.EOF):
		r.err = err
	case !bytes.Equal(ahead, r.sum.Sum(nil)):
		r.err = ErrDamaged
	default:
		return 0, io.EOF
	}
	return 0, r.err
}
