package bundle

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const openNonblocking = 0

// identifyHardLink always returns false: on Windows, hard links are packed as separate files.
func identifyHardLink(fs.FileInfo) (fileID, bool) { return fileID{}, false }

// setLinkTime does nothing on Windows, so a link keeps the time at which it was created.
func setLinkTime(*os.Root, string, time.Time) error { return nil }

// isLocalName reports whether name means the same on this system as in a bundle.
func isLocalName(name string) bool {
	_, err := filepath.Localize(name)
	isForbidden := func(r rune) bool { return r < ' ' || strings.ContainsRune(`<>"|?*`, r) }
	hasForbiddenEnd := strings.HasSuffix(name, ".") || strings.HasSuffix(name, " ")
	return err == nil && !strings.ContainsFunc(name, isForbidden) && !hasForbiddenEnd
}
