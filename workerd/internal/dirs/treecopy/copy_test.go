//go:build linux

package treecopy

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

func TestReadXattrsReportsFailedListing(t *testing.T) {
	xattrs, err := ReadXattrs(filepath.Join(t.TempDir(), "absent"))
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file that does not exist has the attributes %v, and the error %v", xattrs, err)
	}
}
