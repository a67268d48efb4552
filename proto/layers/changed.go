package layers

import (
	"crypto/sha256"

	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/internal/tree"
)

// Limits of pb.ChangedSources.Files. The cluster keeps that list with the finished job.
const (
	MaxChangedSources   = 100
	MaxChangedNameBytes = 8 << 10 // all names together
)

// DigestContents returns the value of pb.ChangedSources.Digest. It covers the names that the files and links of an
// upload have outside .git. find returns what has such a name now, or nil.
func DigestContents(uploaded []tree.File, find func(name string) *tree.File) []byte {
	sum := sha256.New()
	for i := range uploaded {
		if name := uploaded[i].Name; HasContent(&uploaded[i]) && !tree.IsInGit(name) {
			if now := find(name); HasContent(now) {
				sum.Write(stablefmt.Appendf(nil, "%q %d %x\n", name, now.Type, now.Digest[:]))
			}
		}
	}
	return sum.Sum(nil)
}

// HasContent reports whether f, which may be nil, is a regular file or a link.
func HasContent(f *tree.File) bool {
	return f != nil && (f.Type == tree.Regular || f.Type == tree.Symlink)
}
