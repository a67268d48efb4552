package files

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"os"
	"syscall"

	"github.com/weirbuild/weir/proto/reason"
)

// chunkBytes is the size of the messages in which a node sends a piece.
const chunkBytes = 256 << 10

// spool holds a piece that has arrived and has been checked. It is in a temporary file, or in memory if
// the disk does not take it and it is needed elsewhere.
type spool struct {
	service *Service
	piece   pieceID
	written int64
	sum     hash.Hash

	file    *watchedFile
	diskErr error  // why there is no file
	buffer  []byte // holds the piece if the disk fails; counts against Service.memory
}

// writerFunc adapts a function to io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// spoolPiece returns a spool with the bytes that fill writes, or errDamaged if they do not match
// the piece's size and digest. If the disk fails, it keeps the bytes in memory, or returns the
// error if diskOnly is set.
func (s *Service) spoolPiece(ctx context.Context, p pieceID, diskOnly bool, fill func(io.Writer) error) (*spool, error) {
	sp := &spool{service: s, piece: p, sum: sha256.New()}
	sp.file, sp.diskErr = s.disk.createFile(p.record().StoredBytes)
	write := func(data []byte) (int, error) { return len(data), sp.appendData(ctx, data, diskOnly) }
	_, err := write(nil) // a disk that has failed already is noticed before any bytes travel
	if err == nil {
		err = fill(writerFunc(write))
	}
	if err == nil && !bytes.Equal(sp.sum.Sum(nil), p.record().Sha256) {
		err = errDamaged
	}
	if err == nil && sp.written != p.record().StoredBytes {
		err = errDamaged
	}
	if err != nil {
		sp.close()
		return nil, err
	}
	return sp, nil
}

func (sp *spool) appendData(ctx context.Context, data []byte, diskOnly bool) error {
	if sp.written+int64(len(data)) > sp.piece.record().StoredBytes {
		return errDamaged
	}
	if sp.diskErr == nil && len(data) > 0 {
		_, sp.diskErr = sp.file.Write(data)
	}
	if sp.diskErr != nil && sp.buffer == nil {
		if err := sp.service.diskRefusal(sp.service.disk.noteWrite(sp.diskErr)); diskOnly {
			return err
		}
		if err := sp.moveToMemory(ctx); err != nil {
			return err
		}
	}
	if sp.buffer != nil {
		sp.buffer = append(sp.buffer, data...)
	}
	sp.written += int64(len(data))
	sp.sum.Write(data)
	return nil
}

func (sp *spool) moveToMemory(ctx context.Context) error {
	size := sp.piece.record().StoredBytes
	if err := sp.service.memory.Acquire(ctx, size); err != nil {
		return err
	}
	sp.buffer = make([]byte, sp.written, size)
	if sp.written == 0 {
		return nil
	}
	_, err := sp.file.ReadAt(sp.buffer, 0)
	return sp.service.diskRefusal(err)
}

// newReader returns the piece's bytes. Several readers may be used at once, also during and after keepOnDisk.
func (sp *spool) newReader() *io.SectionReader {
	if sp.buffer != nil {
		return io.NewSectionReader(bytes.NewReader(sp.buffer), 0, sp.written)
	}
	return io.NewSectionReader(sp.file, 0, sp.written)
}

// keepOnDisk makes the piece durable on this node.
func (sp *spool) keepOnDisk() error {
	err := sp.diskErr
	if err == nil {
		err = sp.service.disk.keepFile(sp.file, sp.piece)
	}
	return sp.service.diskRefusal(sp.service.disk.noteWrite(err))
}

func (sp *spool) close() {
	if sp.file != nil {
		// fails harmlessly if keepOnDisk has renamed the file
		sp.file.closeThen(func() { _ = os.Remove(sp.file.file.Name()) })
	}
	if sp.buffer != nil {
		sp.service.memory.Release(sp.piece.record().StoredBytes)
	}
}

// diskRefusal explains a failure of this node's disk to a caller. It returns nil for nil.
func (s *Service) diskRefusal(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return refusal(reason.Full, "the disk of node %s is full", s.Name)
	case errors.Is(err, errDiskHangs):
		return refusal(reason.StoreBroken, "the disk of node %s does not answer", s.Name)
	}
	return refusal(reason.StoreBroken, "node %s cannot write to its disk", s.Name)
}

// sendChunks sends a piece in messages.
func sendChunks(from *io.SectionReader, send func([]byte) error) error {
	for left := from.Size(); left > 0; left -= chunkBytes {
		chunk := make([]byte, min(left, chunkBytes)) // allocate each chunk, since gRPC may still use the previous one
		if _, err := io.ReadFull(from, chunk); err != nil {
			return refusal(reason.Busy, "a node cannot read a piece from its disk (%v): ask another node", err)
		}
		if err := send(chunk); err != nil {
			return err
		}
	}
	return nil
}

// receiveChunks writes the data of a stream's messages until the stream ends.
func receiveChunks[M interface{ GetData() []byte }](w io.Writer, receive func() (M, error), noteProgress func(bytes int)) error {
	for {
		m, err := receive()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if len(m.GetData()) > 0 {
			noteProgress(len(m.GetData()))
		}
		if _, err := w.Write(m.GetData()); err != nil {
			return err
		}
	}
}
