package cmdenv

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

// maxMemberFiles limits the number of member lists in the user's cache.
const maxMemberFiles = 64

// WithMemberCache returns options with which a client saves node addresses in the user's cache
// directory, if its capability lacks them. A later command can then find a cluster that has moved.
// Commands also work without the cache.
func WithMemberCache(c capability.Capability, o client.Options) client.Options {
	cache, err := os.UserCacheDir()
	if err != nil {
		return o
	}
	// The addresses are part of the name because several clusters may have the same CA.
	sum := sha256.Sum256(fmt.Append(nil, c.Pins(), slices.Sorted(slices.Values(c.Addrs()))))
	file := filepath.Join(cache, "weir", "members", fmt.Sprintf("%x", sum[:16]))
	if valid, err := c.At(readMembers(file), c.Pins()); err == nil {
		o.Remembered = valid.Addrs()
	}
	o.Remember = func(addresses []string) { _ = writeMembers(file, addresses) }
	return o
}

func readMembers(file string) []string {
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, capability.MaxLength))
	return strings.Fields(string(text))
}

// writeMembers replaces the file atomically. It skips fsync, so that no command has to wait for it.
func writeMembers(file string, addresses []string) error {
	if len(addresses) == 0 {
		return os.Remove(file)
	}
	dir := filepath.Dir(file)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	pruneOldFiles(dir, maxMemberFiles-1)
	return osfile.WriteFile(file, []byte(strings.Join(addresses, "\n")+"\n"), 0o600, 0)
}

// pruneOldFiles removes all but the newest files of a directory, as far as it can.
func pruneOldFiles(dir string, keep int) {
	entries, _ := os.ReadDir(dir)
	var files []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			files = append(files, info)
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, old := range files[min(keep, len(files)):] {
		_ = os.Remove(filepath.Join(dir, old.Name()))
	}
}
