package tree

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"strings"
)

// CompareNames orders names component by component, so that "a/b" comes before "a.txt". In that order, each
// directory is followed at once by its content.
func CompareNames(a, b string) int {
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

// IsWithin reports whether a name is dir, or below it. The top may be "." or "".
func IsWithin(name, dir string) bool {
	if dir == "." || dir == "" {
		return true
	}
	rest, hasPrefix := strings.CutPrefix(name, dir)
	return hasPrefix && (rest == "" || rest[0] == '/')
}

// IsInGit reports whether any component of name is .git.
func IsInGit(name string) bool {
	return IsWithin(name, ".git") || strings.HasSuffix(name, "/.git") || strings.Contains(name, "/.git/")
}

// Sort sorts files by CompareNames.
func Sort(files []File) {
	slices.SortFunc(files, func(a, b File) int { return CompareNames(a.Name, b.Name) })
}

// Search returns the position that a name has in a list, or would have.
func Search(files []File, name string) (position int, found bool) {
	return sort.Find(len(files), func(i int) int { return CompareNames(name, files[i].Name) })
}

// Find returns the file with a name in a list, or nil.
func Find(files []File, name string) *File {
	i, found := Search(files, name)
	if !found {
		return nil
	}
	return &files[i]
}

// Below returns the part of a list that is below a directory other than the top.
func Below(files []File, dir string) []File {
	start, found := Search(files, dir)
	if found {
		start++
	}
	rest := files[start:]
	return rest[:sort.Search(len(rest), func(i int) bool { return !IsWithin(rest[i].Name, dir) })]
}

// Pair walks two sorted lists together. For each name it yields the file from each list, or nil if
// that list lacks the name.
func Pair(before, after []File) iter.Seq2[*File, *File] {
	return func(yield func(old, next *File) bool) {
		for i, j := 0, 0; i < len(before) || j < len(after); {
			var order int
			switch {
			case i == len(before):
				order = 1
			case j == len(after):
				order = -1
			case before[i].Name != after[j].Name:
				order = CompareNames(before[i].Name, after[j].Name)
			}
			var old, next *File
			if order <= 0 {
				old = &before[i]
				i++
			}
			if order >= 0 {
				next = &after[j]
				j++
			}
			if !yield(old, next) {
				return
			}
		}
	}
}

// Diff is like Pair, but yields only the names that one list lacks or whose content differs.
func Diff(before, after []File) iter.Seq2[*File, *File] {
	return func(yield func(old, next *File) bool) {
		for old, next := range Pair(before, after) {
			isSame := old != nil && next != nil && old.HasSameContent(next)
			if !isSame && !yield(old, next) {
				return
			}
		}
	}
}

// Patch returns a copy of files with changes applied. It sorts changes in place. A change of type
// Absent removes its name from the list.
func Patch(files, changes []File) []File {
	Sort(changes)
	patched := make([]File, 0, len(files)+len(changes))
	for old, change := range Pair(files, changes) {
		if f := cmp.Or(change, old); f.Type != Absent {
			patched = append(patched, *f)
		}
	}
	return patched
}
