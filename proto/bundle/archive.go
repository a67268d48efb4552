package bundle

import (
	"archive/tar"
	"context"
	"io"
)

// WriteTar writes all entries to w as a tar archive, under the directory dir. The headers are built
// from the validated index, so the archive contains only what the index lists. Links are kept,
// wherever they point.
func (r *Reader) WriteTar(ctx context.Context, w io.Writer, dir string) error {
	entries, err := r.Entries(ctx)
	if err != nil {
		return err
	}
	pieces, err := r.openPieces(ctx, r.planRange(nil, 0, r.streamBytes()))
	if err != nil {
		return err
	}
	defer pieces.Close()
	archive := tar.NewWriter(w)
	buffer := make([]byte, 64<<10)
	for i := range entries {
		if err := r.readHeader(pieces, entries, i); err != nil {
			return err
		}
		header := entries[i].headerWithin(dir)
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(archive, io.LimitReader(pieces, header.Size), buffer); err != nil {
			return err
		}
	}
	if err := r.readTrailer(pieces); err != nil {
		return err
	}
	return archive.Close()
}

// TarBytes returns the size of the archive that WriteTar writes. It fetches only the index.
func (r *Reader) TarBytes(ctx context.Context, dir string) (int64, error) {
	entries, err := r.Entries(ctx)
	if err != nil {
		return 0, err
	}
	total := byteCounter(trailerBytes)
	for i := range entries {
		if err := tar.NewWriter(&total).WriteHeader(entries[i].headerWithin(dir)); err != nil {
			return 0, err
		}
		total += byteCounter(entries[i].paddedBytes())
	}
	return int64(total), nil
}

// headerWithin returns the entry's tar header, with dir prefixed to its name and to the target of a
// hard link.
func (e *Entry) headerWithin(dir string) *tar.Header {
	h := &tar.Header{Typeflag: byte(e.Type), Name: dir + "/" + e.Name, Mode: int64(e.Mode.Perm()), ModTime: e.ModTime, Linkname: e.Link}
	switch e.Type {
	case File:
		h.Size = e.Size
	case Dir:
		h.Name += "/"
	case HardLink:
		h.Linkname = dir + "/" + e.Link
	}
	return h
}

type byteCounter int64

func (c *byteCounter) Write(data []byte) (int, error) {
	*c += byteCounter(len(data))
	return len(data), nil
}
