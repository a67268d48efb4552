package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// formatFile holds the format version of the data directory and,
// from version 2 on, the first release that reads it: "2 v0.2.0". A directory without
// the file has version 1.
const (
	formatFile      = "format"
	formatVersion   = 2 // the newest version that this program reads
	newFormat       = "1\n"
	recoveredFormat = "2 v0.2.0\n" // written once the cluster's id has a recovery suffix
)

// checkFormat refuses a data directory that a later release has written, before its content can be
// mistaken for damage. If the directory has no format file, checkFormat tries to add one.
func (d *dataDir) checkFormat() error {
	path := filepath.Join(d.path, formatFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		_ = writeDurably(path, []byte(newFormat)) // a failure is harmless: a missing file also means version 1
		return nil
	}
	if err != nil {
		return ExplainDisk("read", path, err)
	}
	number, release, _ := strings.Cut(strings.TrimSpace(string(b)), " ")
	found, err := strconv.Atoi(number)
	switch {
	case err != nil:
		return configError("read %s: %q is not a format version: restore the file, or %s", path, b, ResetHint)
	case found > formatVersion && release == "":
		release = "the weir release that wrote it"
	case found > formatVersion:
		release = "weir " + release
	default:
		return nil
	}
	return configError("data directory %s has format version %d, and this program reads up to version %d: start %s, or a later one",
		d.path, found, formatVersion, release)
}
