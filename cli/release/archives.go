//go:build linux

package main

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/release/packages"
)

// writeArchives packs each program with the documents and examples, as .zip for Windows and .tar.gz otherwise.
func writeArchives(_ context.Context, r *release) error {
	for _, t := range r.targets {
		program := r.programPath(t.os, t.arch)
		files := []packedFile{{filepath.Base(program), program, 0o755}}
		for _, name := range r.documents {
			file := filepath.Join(r.source, name)
			files = append(files, packedFile{name, file, packages.Mode(file)})
		}
		name := fmt.Sprintf("weir_%s_%s_%s", r.version, t.os, t.arch)
		pack := r.writeTarball
		ending := ".tar.gz"
		if t.os == "windows" {
			pack = r.writeZip
			ending = ".zip"
		}
		if err := createFile(filepath.Join(r.out, name+ending), func(w io.Writer) error { return pack(w, name, files) }); err != nil {
			return err
		}
	}
	return nil
}

// packedFile is a file in an archive.
type packedFile struct {
	name string // path below the archive's top directory
	from string
	mode os.FileMode
}

func (r *release) writeTarball(w io.Writer, dir string, files []packedFile) error {
	packed, err := gzip.NewWriterLevel(w, gzip.BestCompression)
	if err != nil {
		return err
	}
	t := tar.NewWriter(packed)
	for _, file := range files {
		data, err := os.ReadFile(file.from)
		if err != nil {
			return err
		}
		h := &tar.Header{Name: dir + "/" + file.name, Mode: int64(file.mode), Size: int64(len(data)), ModTime: r.date, Format: tar.FormatUSTAR}
		if err := t.WriteHeader(h); err != nil {
			return err
		}
		if _, err := t.Write(data); err != nil {
			return err
		}
	}
	return errors.Join(t.Close(), packed.Close())
}

func (r *release) writeZip(w io.Writer, dir string, files []packedFile) error {
	z := zip.NewWriter(w)
	for _, file := range files {
		data, err := os.ReadFile(file.from)
		if err != nil {
			return err
		}
		h := &zip.FileHeader{Name: dir + "/" + file.name, Method: zip.Deflate, Modified: r.date}
		h.SetMode(file.mode)
		entry, err := z.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := entry.Write(data); err != nil {
			return err
		}
	}
	return z.Close()
}

// createFile writes a new file.
func createFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

const sumsFile = "SHA256SUMS"

// writeChecksums writes the checksums of all artifacts in the format of sha256sum.
func writeChecksums(_ context.Context, r *release) error {
	entries, err := os.ReadDir(r.out) // sorted by name
	if err != nil {
		return err
	}
	var sums strings.Builder
	for _, e := range entries {
		data, err := os.ReadFile(filepath.Join(r.out, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), e.Name())
	}
	return os.WriteFile(filepath.Join(r.out, sumsFile), []byte(sums.String()), 0o644)
}
