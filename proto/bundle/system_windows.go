package bundle

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const openNonblocking = 0

// identifyHardLink finds none: on Windows, each name of a file is packed as a file of its own.
func identifyHardLink(fs.FileInfo) (fileID, bool) { return fileID{}, false }

// setLinkTime leaves a link with the time at which it was made.
func setLinkTime(*os.Root, string, time.Time) error { return nil }

// isLocalName reports whether name means the same on this system as in a bundle.
func isLocalName(name string) bool {
	_, err := filepath.Localize(name)
	isForbidden := func(r rune) bool { return r < ' ' || strings.ContainsRune(`<>"|?*`, r) }
	return err == nil && !strings.ContainsFunc(name, isForbidden) && !strings.HasSuffix(name, ".") && !strings.HasSuffix(name, " ")
}
