// Package dataformat refuses files that a later release has written, and records which release last
// used a directory, so that the refusal can name it.
//
// Each stored file has a version, which is raised when earlier releases would misread the file. A
// file without a version has version 1.
package dataformat

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

const fileName = "last-release"

// Note records that a release has opened the directory.
func Note(dir, version string) error {
	path := filepath.Join(dir, fileName)
	if was, err := os.ReadFile(path); err == nil && string(was) == version+"\n" {
		return nil
	}
	return osfile.ReplaceFile(path, []byte(version+"\n"))
}

var versionPattern = lazyregexp.New(`^[0-9A-Za-z.+-]{1,64}$`)

// LastRelease returns the release that has last opened the directory, or "" if that is not recorded.
func LastRelease(dir string) string {
	version, err := os.ReadFile(filepath.Join(dir, fileName))
	version = bytes.TrimSpace(version)
	if err != nil || !versionPattern.Match(version) {
		return ""
	}
	return string(version)
}

// Explain adds the name of the release to an error about files that this program cannot read.
func Explain(dir string, err error) error {
	version := LastRelease(dir)
	if err == nil || version == "" {
		return err
	}
	return fmt.Errorf("%w; this directory was last used by weir %s", err, version)
}
