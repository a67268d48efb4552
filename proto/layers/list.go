package layers

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
)

// A stored list is listStart, a line of JSON, the files, and a checksum. It is only a cache: a list of
// another version counts as damaged.
const (
	listStart = "weir-files 2 %d\n" // %d is the number of files
	// fixedBytes is the size of the fixed part of a file's record. That part ends with the length
	// of the name, and the name follows.
	fixedBytes = 5 + 3*8 + len(tree.File{}.Digest) + len(tree.GitID{}) + 2
)

var errDamagedList = errors.New("the list of files is damaged, or from another version of weir")

// WriteList stores a list of files together with a header. Only one process may write to a path at a time.
func WriteList(path string, header any, files []tree.File) error {
	text, err := json.Marshal(header)
	if err != nil {
		return err
	}
	return osfile.WriteWith(path, 0o600, osfile.SoleWriter, func(file *os.File) error {
		order := binary.LittleEndian
		sum := crc32.NewIEEE()
		w := bufio.NewWriterSize(io.MultiWriter(file, sum), 64<<10)
		_, _ = fmt.Fprintf(w, listStart+"%s\n", len(files), text) // Flush reports errors
		var b []byte
		for i := range files {
			f := &files[i]
			b = append(b[:0], byte(f.Type), toByte(f.IsExecutable), f.Layer, f.Flags, f.TimeLayer)
			b = order.AppendUint64(order.AppendUint64(order.AppendUint64(b, uint64(f.Size)), uint64(f.Time)), f.Stamp)
			b = append(order.AppendUint16(append(append(b, f.Digest[:]...), f.GitID[:]...), uint16(len(f.Name))), f.Name...)
			_, _ = w.Write(b)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		_, err := file.Write(sum.Sum(nil))
		return err
	})
}

// WalkList decodes a stored list's header, and calls visit for each file. left is the number of
// files that remain, including f. A damaged list is detected before header is changed or visit is
// called.
func WalkList(path string, header any, visit func(f *tree.File, left int)) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if !hasChecksum(file) {
		return errDamagedList
	}
	r := bufio.NewReaderSize(io.NewSectionReader(file, 0, math.MaxInt64), 64<<10)
	var left int
	if _, err := fmt.Fscanf(r, listStart, &left); err != nil {
		return errDamagedList
	}
	text, err := r.ReadBytes('\n')
	if err != nil || json.Unmarshal(text, header) != nil {
		return errDamagedList
	}
	for f := (&tree.File{}); left > 0; left-- {
		if err := readListedFile(r, f); err != nil {
			return err
		}
		visit(f, left)
	}
	return nil
}

func hasChecksum(file *os.File) bool {
	sum := crc32.NewIEEE()
	stored := uint32(0)
	info, err := file.Stat()
	if err == nil {
		_, err = io.CopyN(sum, file, info.Size()-crc32.Size)
	}
	return err == nil && binary.Read(file, binary.BigEndian, &stored) == nil && stored == sum.Sum32()
}

func readListedFile(r *bufio.Reader, f *tree.File) error {
	order := binary.LittleEndian
	b, err := r.Peek(fixedBytes)
	if err == nil {
		b, err = r.Peek(fixedBytes + int(order.Uint16(b[fixedBytes-2:])))
	}
	if err != nil {
		return err
	}
	*f = tree.File{
		Type: tree.Type(b[0]), IsExecutable: b[1] != 0, Layer: b[2], Flags: b[3], TimeLayer: b[4],
		Size: int64(order.Uint64(b[5:])), Time: int64(order.Uint64(b[13:])), Stamp: order.Uint64(b[21:]),
		GitID: tree.GitID(b[29+len(f.Digest):]), Name: string(b[fixedBytes:]),
	}
	copy(f.Digest[:], b[29:])
	_, err = r.Discard(len(b))
	return err
}
