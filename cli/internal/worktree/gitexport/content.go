package gitexport

import (
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
)

// Every upload looks for the user's secrets in its exports. This file does that without git, which would
// take longer than a small upload, and would start missingScript for each object that an export lacks.

// FindExportedFiles returns those of the local files whose content the exports in dir have.
func FindExportedFiles(dir string, repositories []Repository, files []string) (found []string, err error) {
	for _, file := range files {
		ids := slices.Concat(computeBlobIDs(file, "sha1"), computeBlobIDs(file, "sha256"))
		for _, r := range repositories {
			isExported, err := hasAnyObject(filepath.Join(dir, filepath.FromSlash(r.Prefix), ".git"), ids)
			if err != nil {
				return nil, fmt.Errorf("look for %s in the job's .git: %w", file, err)
			}
			if isExported {
				found = append(found, file)
				break
			}
		}
	}
	return found, nil
}

// computeBlobIDs returns the id that git gives a file's content, and for a small file with CRLF also the id
// without it. It returns none unless the file is regular, readable and not empty.
func computeBlobIDs(file, objectFormat string) []string {
	const maxConvertedBytes = 1 << 20
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	if info.Size() > maxConvertedBytes {
		return []string{hashBlob(f, info.Size(), objectFormat)}
	}
	content, _ := io.ReadAll(io.LimitReader(f, maxConvertedBytes)) // a part matches no object
	ids := []string{hashBlob(bytes.NewReader(content), int64(len(content)), objectFormat)}
	if converted := bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n")); len(converted) < len(content) {
		ids = append(ids, hashBlob(bytes.NewReader(converted), int64(len(converted)), objectFormat))
	}
	return ids
}

func hashBlob(content io.Reader, size int64, objectFormat string) string {
	h := sha1.New()
	if objectFormat == "sha256" {
		h = sha256.New()
	}
	fmt.Fprintf(h, "blob %d\x00", size)
	_, _ = io.Copy(h, content) // a part matches no object
	return hex.EncodeToString(h.Sum(nil))
}

// hasAnyObject reports whether the export in gitDir has one of ids.
func hasAnyObject(gitDir string, ids []string) (bool, error) {
	entries, err := os.ReadDir(filepath.Join(gitDir, packDir))
	for _, e := range entries {
		pack, isIndex := strings.CutSuffix(strings.TrimPrefix(e.Name(), "pack-"), ".idx")
		for _, id := range ids {
			if !isIndex || len(id) != len(pack) { // a pack's name is as long as the ids in it
				continue
			}
			if has, err := searchPackIndex(filepath.Join(gitDir, packDir, e.Name()), id); has || err != nil {
				return has, err
			}
		}
	}
	return false, err
}

// searchPackIndex reports whether an .idx file has an id. gitformat-pack(5) describes the format.
func searchPackIndex(file, id string) (has bool, err error) {
	const headerBytes, fanOutBytes, offsetBytes = 8, 256 * 4, 4
	f, err := os.Open(file)
	if err != nil {
		return false, err
	}
	defer f.Close()
	start := make([]byte, headerBytes+fanOutBytes)
	if _, err := io.ReadFull(f, start); err != nil {
		return false, err
	}
	fanOut := start[headerBytes:]
	first := len(start)
	gap := 0
	if !bytes.HasPrefix(start, []byte("\xfftOc")) { // version 1 has no header, and an offset before each id
		fanOut = start
		first = fanOutBytes + offsetBytes
		gap = offsetBytes
	}
	count := int(binary.BigEndian.Uint32(fanOut[fanOutBytes-4:]))
	raw := make([]byte, len(id)/2)
	_, has = sort.Find(count, func(i int) int {
		if _, readErr := f.ReadAt(raw, int64(first)+int64(i)*int64(len(raw)+gap)); readErr != nil {
			err = readErr
		}
		return strings.Compare(id, hex.EncodeToString(raw))
	})
	return has, err
}
