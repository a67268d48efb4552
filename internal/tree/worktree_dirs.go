package tree

import (
	"context"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// git lists only files. The code in this file finds the directories in which git listed no file.

// visitOtherDirs visits the directories that contain no listed file and are not ignored. It asks
// git about one level at a time, so that it never enters an ignored directory.
func (w *repositoryWalk) visitOtherDirs(ctx context.Context) error {
	for parents := w.incomplete; len(parents) > 0; {
		var candidates []string // relative to the repository
		for _, parent := range parents {
			for _, name := range w.listOtherSubdirs(parent) {
				candidates = append(candidates, strings.TrimPrefix(name[len(w.repoRoot):], "/"))
			}
		}
		isIgnored, err := w.git.findIgnored(ctx, candidates, "--no-index")
		if err != nil {
			return err
		}
		parents = nil
		for _, candidate := range candidates {
			name := joinName(w.repoRoot, candidate)
			info, err := w.statName(name)
			isExcluded := isIgnored[candidate] || w.git.isStillIgnored(candidate)
			if isExcluded || err != nil || !info.IsDir() {
				continue
			}
			if err := w.Visit(name, info, false); err != nil {
				return err
			}
			parents = append(parents, &listedDir{name: name})
		}
	}
	return nil
}

// listOtherSubdirs returns the names of the subdirectories that were not visited.
func (w *repositoryWalk) listOtherSubdirs(parent *listedDir) (names []string) {
	entries, _ := os.ReadDir(w.makePath(parent.name)) // git has reported what cannot be read
	var visited map[string]string                     // visited subdirectories, keyed by FoldName
	for _, entry := range entries {
		_, isVisited := slices.BinarySearch(parent.subdirs, entry.Name())
		if !entry.IsDir() || isVisited || entry.Name() == ".git" {
			continue
		}
		if visited == nil {
			visited = map[string]string{}
			for _, base := range parent.subdirs {
				visited[FoldName(base)] = joinName(parent.name, base)
			}
		}
		name := joinName(parent.name, entry.Name())
		otherSpelling := visited[FoldName(entry.Name())] // git may have listed the directory in another case or encoding
		if otherSpelling == "" || !w.isSameFile(name, otherSpelling) {
			names = append(names, name)
		}
	}
	return names
}

func (t *WorkingTree) isSameFile(name, other string) bool {
	info, err := t.statName(name)
	otherInfo, otherErr := t.statName(other)
	return err == nil && otherErr == nil && os.SameFile(info, otherInfo)
}

// probeLinkCounts reports whether the file system counts a directory's subdirectories in its links, as ext4 and
// XFS do. Then, as in find, most directories need not be read.
func (t *WorkingTree) probeLinkCounts() bool {
	info, statErr := t.statName("")
	entries, err := os.ReadDir(t.Root.Name())
	subdirs := slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() })
	if err != nil || statErr != nil {
		return false
	}
	return len(subdirs) > 0 && hasSubdirCount(info, len(subdirs))
}

func hasSubdirCount(dir fs.FileInfo, count int) bool {
	const ownLinks = 2 // its name, and its "."
	return osfile.CountLinks(dir) == uint64(ownLinks+count)
}

// FoldCase returns the same text for names that differ only in case.
func FoldCase(name string) string {
	return strings.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, name)
}

// FoldName returns the same text for names that some file system cannot tell apart. That of macOS also ignores
// how accents are encoded.
func FoldName(name string) string { return FoldCase(norm.NFC.String(name)) }
