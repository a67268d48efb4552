//go:build unix

package bundle

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/weirbuild/weir/proto/pb"
)

var testEncoder, _ = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))

// encodeListing makes a tar stream and an index from lines of the form "TYPE NAME [LINK]". It does
// not validate the entries.
func encodeListing(listing string) (stream, index []byte) {
	var buffer bytes.Buffer
	w := tar.NewWriter(&buffer)
	index = appendIndexHeader(nil)
	for line := range strings.Lines(listing) {
		words := append(strings.Fields(line), "", "", "")
		e := Entry{Type: Type(line[0]), Name: words[1], Link: words[2], Mode: 0o755, offset: int64(buffer.Len())}
		if e.Type == File || e.Type == HardLink {
			e.Size = 3
		}
		if w.WriteHeader(e.tarHeader()) == nil {
			_, _ = w.Write([]byte("new")[:e.contentBytes()])
			_ = w.Flush()
			index = appendIndexEntry(index, &e)
		}
	}
	_ = w.Close()
	return buffer.Bytes(), index
}

// wrapPieces makes a bundle from a tar stream and an index. The manifest has correct digests and
// totals, so that the bundle passes the first checks.
func wrapPieces(stream, index []byte) (*pb.Manifest, FetchFunc) {
	m := &pb.Manifest{IndexPieces: 1}
	var pieces [][]byte
	for _, plain := range append(slices.Collect(slices.Chunk(stream, 3000)), index) {
		stored := testEncoder.EncodeAll(plain, nil)
		digest := sha256.Sum256(stored)
		pieces = append(pieces, stored)
		m.Pieces = append(m.Pieces, &pb.Piece{Sha256: digest[:], StoredBytes: int64(len(stored)), PlainBytes: int64(len(plain))})
	}
	r := bufio.NewReaderSize(bytes.NewReader(index), 2*maxNameBytes)
	_, _ = r.Discard(len(appendIndexHeader(nil)))
	for e, err := readIndexEntry(r); err == nil; e, err = readIndexEntry(r) {
		m.Files++
		m.Bytes += e.contentBytes()
	}
	return m, func(_ context.Context, i int) ([]byte, error) { return pieces[i], nil }
}

func unpackPieces(t *testing.T, root *os.Root, m *pb.Manifest, fetch FetchFunc, options UnpackOptions) error {
	r, err := NewReader(m, fetch)
	if err == nil {
		_, err = r.Unpack(t.Context(), root, options)
	}
	return err
}

const validListing = "5 d\n0 d/f\n1 d/g d/f\n2 l d/f\n0 z\n"

var malformedListings = []string{
	"0 ../outside/f", "0 /f", "0 .", "5 d\n0 d/../../outside/f", "5 d\n0 d//f", "0 d/f", "0 f\n0 f", "0 b\n0 a",
	"2 l ../outside\n0 l/f", "2 l ../outside\n5 l\n0 l/f", "0 f\n0 f/g", "1 h ../outside/f", "1 h z\n0 z",
	"2 a ../outside/f\n1 h a", "5 d\n1 h d", "2 l", "3 device", "4 device", "6 pipe",
}

func TestUnpackRefusesMalformedEntries(t *testing.T) {
	target := makeTree(t, "")
	for _, listing := range malformedListings {
		m, fetch := wrapPieces(encodeListing(listing))
		if err := unpackPieces(t, target, m, fetch, UnpackOptions{KeepOutsideLinks: true}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: got %v", listing, err)
		}
	}
	wantNames(t, target, "")
}

func TestUnpackRefusesWrongManifest(t *testing.T) {
	for name, change := range map[string]func(*pb.Manifest){
		"fewer files":    func(m *pb.Manifest) { m.Files-- },
		"more files":     func(m *pb.Manifest) { m.Files++ },
		"fewer bytes":    func(m *pb.Manifest) { m.Bytes-- },
		"more bytes":     func(m *pb.Manifest) { m.Bytes++ },
		"negative":       func(m *pb.Manifest) { m.Files = -1 },
		"no index":       func(m *pb.Manifest) { m.IndexPieces = 0 },
		"only an index":  func(m *pb.Manifest) { m.IndexPieces = uint32(len(m.Pieces)) },
		"missing piece":  func(m *pb.Manifest) { m.Pieces[0] = nil },
		"long stream":    func(m *pb.Manifest) { m.Pieces[0].PlainBytes = MaxPieceBytes },
		"swapped sizes":  func(m *pb.Manifest) { m.Pieces[0].PlainBytes--; m.Pieces[1].PlainBytes++ },
		"another digest": func(m *pb.Manifest) { m.Pieces[0].Sha256[0]++ },
	} {
		m, fetch := wrapPieces(encodeListing(validListing))
		change(m)
		if err := unpackPieces(t, makeTree(t, ""), m, fetch, UnpackOptions{}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestUnpackRefusesWrongContent(t *testing.T) {
	stream, index := encodeListing(validListing)
	unpack := func(stream, index []byte) error {
		m, fetch := wrapPieces(stream, index)
		return unpackPieces(t, makeTree(t, ""), m, fetch, UnpackOptions{})
	}
	check(t, unpack(stream, index))
	for _, listing := range []string{strings.Replace(validListing, "z", "y", 1), strings.Replace(validListing, "l d/f", "l /x", 1), validListing + "0 zz"} {
		if other, _ := encodeListing(listing); !errors.Is(unpack(other, index), ErrDamaged) {
			t.Errorf("accepted the stream of %q", listing)
		}
	}
	newer := slices.Clone(index)
	newer[len(indexMagic)] += 2
	if err := unpack(stream, newer); err == nil || !strings.Contains(err.Error(), "upgrade weir") {
		t.Errorf("a newer format: got %v", err)
	}
	m, fetch := wrapPieces(stream, index)
	bomb := testEncoder.EncodeAll(make([]byte, 2*MaxPieceBytes), nil)
	digest := sha256.Sum256(bomb)
	m.Pieces[0].Sha256, m.Pieces[0].StoredBytes = digest[:], int64(len(bomb))
	err := unpackPieces(t, makeTree(t, ""), m, func(ctx context.Context, i int) ([]byte, error) {
		if i == 0 {
			return bomb, nil
		}
		return fetch(ctx, i)
	}, UnpackOptions{})
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("a piece that expands too far: got %v", err)
	}
}

// FuzzUnpack mutates either a listing or the raw bytes of a bundle. Mutated listings get far enough
// to reach the code that writes files.
func FuzzUnpack(f *testing.F) {
	for _, listing := range append([]string{
		validListing, "5 out\n0 out/f", "0 f\n0 out", "5 d\n2 d/a ..\n2 e d/a/..\n2 g out/f", "5 .git\n0 .git/config",
	}, malformedListings...) {
		stream, index := encodeListing(listing)
		f.Add(listing, []byte{}, []byte{}, "", false)
		f.Add("", stream, index, "*/g", true)
	}
	f.Fuzz(func(t *testing.T, listing string, stream, index []byte, pattern string, keepLinks bool) {
		if listing != "" {
			stream, index = encodeListing(listing)
		}
		m, fetch := wrapPieces(stream, index)
		top := makeTree(t, "")
		check(t, errors.Join(top.Mkdir("outside", 0o755), top.Mkdir("root", 0o755), top.WriteFile("outside/f", []byte("old"), 0o644),
			top.Symlink("../outside", "root/out"), top.Link("outside/f", "root/f")))
		root, err := top.OpenRoot("root")
		check(t, err)
		defer root.Close()
		before := describeTree(t, filepath.Join(top.Name(), "outside"))
		_ = unpackPieces(t, root, m, fetch, UnpackOptions{Patterns: strings.Fields(pattern), KeepOutsideLinks: keepLinks, RefuseGit: true})
		if all, _ := os.ReadDir(top.Name()); len(all) != 2 || !slices.Equal(before, describeTree(t, filepath.Join(top.Name(), "outside"))) {
			t.Fatal("something changed outside the root")
		}
		unlockTree(root.Name())
		selection, err := All(root, Limits{})
		if err != nil {
			t.Fatal(err)
		}
		if selection.Files() > m.Files+2 || selection.Bytes > m.Bytes+3 {
			t.Errorf("wrote more than the manifest's totals: %s", joinNames(selection.Entries))
		}
		for _, e := range selection.Entries {
			info, err := root.Lstat(e.Name)
			check(t, err)
			if info.Mode()&(fs.ModeSetuid|fs.ModeSetgid) != 0 || hasComponent(e.Name, ".git") || strings.Contains(e.Name, ".weir-") {
				t.Errorf("made %q with mode %v", e.Name, info.Mode())
			}
			if _, err := root.Stat(e.Name); !keepLinks && e.Name != "out" && err != nil && strings.Contains(err.Error(), "escapes") {
				t.Errorf("the link %q to %q leads outside", e.Name, e.Link)
			}
		}
	})
}
