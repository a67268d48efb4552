package bundle

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// Selection lists the entries to pack. Making a Selection does not read the content of any file.
type Selection struct {
	Entries   []Entry
	Bytes     int64     // total size of the files
	Unmatched []string  // patterns that matched nothing
	Skipped   []Skipped // what cannot be packed

	UnusedExclusions []string // exclusions (!PATTERN) that excluded nothing
	// Ignored lists the paths that a rule left out. For Match, these are the .git paths that no
	// pattern names. For WorkingTree, they are the paths that git ignores, and vim's swap files.
	// A directory stands for all of its content.
	Ignored []string
	// Repositories lists the top directories of the repositories in a working tree, parents before
	// nested repositories. The root of the working tree is "".
	Repositories []string
	// Untracked lists the files and links of a working tree that git does not track, and that no
	// pattern of TreeOptions.Include names. It has the order of Entries.
	Untracked []string
	// HasUntracked says that a working tree has a name that git neither tracks nor ignores. Unlike for Untracked,
	// that may be a nested repository, or a file that was left out.
	HasUntracked bool
	// Doubtful lists the entries of a working tree that may be secrets, with the reasons. The caller must refuse
	// the selection, or take them out.
	Doubtful []Skipped

	added map[string][]byte // content of the files from AddFile, by name
}

// Skipped is a path that was left out, with the reason. The user should be told about it.
type Skipped struct {
	Name   string
	Reason string // such as "it is a socket"
}

func (s Skipped) String() string { return fmt.Sprintf("skipped %q: %s", s.Name, s.Reason) }

// Files returns the number of entries, as a manifest and Limits count them.
func (s *Selection) Files() int64 { return int64(len(s.Entries)) }

// AddFile adds an in-memory file to the top directory. The selection must not contain name yet.
func (s *Selection) AddFile(name string, content []byte) {
	if s.added == nil {
		s.added = map[string][]byte{}
	}
	i, _ := findEntry(s.Entries, name)
	s.Entries = slices.Insert(s.Entries, i, Entry{Name: name, Type: File, Mode: 0o644, Size: int64(len(content))})
	s.added[name] = content
	s.Bytes += int64(len(content))
}

// Fingerprint is a digest of the names, types, sizes, modes and link targets. It leaves out times,
// because Go's build cache and others touch the files that they only read, and would seem changed
// after every build. So it misses a file that was rewritten at the same size.
func (s *Selection) Fingerprint() string {
	sum := sha256.New()
	var record []byte
	for _, e := range s.Entries {
		e.ModTime = time.Time{}
		record = appendIndexEntry(record[:0], &e)
		sum.Write(record)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// DeadLinks returns the symbolic links that do not lead to anything in the selection.
func (s *Selection) DeadLinks() (links []Entry) {
	lookUp := func(name string) (Type, string, error) {
		i, found := findEntry(s.Entries, name)
		if !found {
			return 0, "", fs.ErrNotExist
		}
		return s.Entries[i].Type, s.Entries[i].Link, nil
	}
	for _, e := range s.Entries {
		if e.Type == Symlink && !staysInside(&e, lookUp) {
			links = append(links, e)
		}
	}
	return links
}

// Match selects what the patterns match (see CheckPattern), and the directories above it. Hidden
// files match like any others, but .git matches only a pattern that names it. Links are selected
// as links, and never followed. What this user may not read is skipped.
func Match(root *os.Root, patterns []string, limits Limits) (*Selection, error) {
	set, err := parsePatterns(patterns)
	if err != nil {
		return nil, err
	}
	set.hideGit = true
	s := newSelector(root, limits)
	defer s.cursor.close()
	s.skipsUnreadable = true
	if err := s.walkDir("", true, set.classify); err != nil {
		return nil, err
	}
	s.selection.Unmatched = listUnmatched(set.include)
	s.selection.UnusedExclusions = listUnmatched(set.exclude)
	s.selection.Ignored = set.hiddenGits
	return s.selection, nil
}

// All selects everything in root, including .git.
func All(root *os.Root, limits Limits) (*Selection, error) {
	s := newSelector(root, limits)
	defer s.cursor.close()
	if err := s.walkDir("", true, func(string) (bool, bool) { return true, true }); err != nil {
		return nil, err
	}
	return s.selection, nil
}

// AllWithStamps is like All, but computes Entry.Stamp for each file and lists hard links as
// separate files.
func AllWithStamps(root *os.Root) (*Selection, error) {
	s := newSelector(root, Limits{})
	defer s.cursor.close()
	s.hardLinks = nil
	s.stampsBefore = time.Now().Add(-stampAge)
	return s.selection, s.walkDir("", true, func(string) (bool, bool) { return true, true })
}

type fileID struct{ device, inode uint64 }

// selector builds a selection from names that arrive in order.
type selector struct {
	selection *Selection
	cursor    *cursor
	limits    Limits
	// hardLinks maps each hard-linked file to the index of its first entry. If it is nil, hard
	// links are listed as separate files.
	hardLinks map[fileID]int
	// lacksModes is set on Windows, whose files are only writable or not, and never executable.
	lacksModes      bool
	skipsUnreadable bool      // otherwise a selected file that cannot be read is an error
	getsParents     bool      // the caller adds parent directories before their content
	stampsBefore    time.Time // only files last changed before this time get a stamp
}

func newSelector(root *os.Root, limits Limits) *selector {
	return &selector{
		selection:  &Selection{},
		cursor:     newCursor(root),
		limits:     limits,
		hardLinks:  map[fileID]int{},
		lacksModes: runtime.GOOS == "windows",
	}
}

// walkDir adds the selected entries below dir. classify says whether a name is selected, and whether to look
// at it at all. A directory that may not be read is skipped with a note if it is not selected itself, or with
// skipsUnreadable if it is not the top one.
func (s *selector) walkDir(dir string, dirSelected bool, classify func(name string) (selected, search bool)) error {
	bases, err := s.listDir(dir)
	maySkip := !dirSelected || (s.skipsUnreadable && dir != "")
	if errors.Is(err, fs.ErrPermission) && maySkip {
		s.skipName(dir, "there is no permission to search it")
		return nil
	}
	if err != nil {
		return err
	}
	for _, base := range bases {
		name := joinName(dir, base)
		selected, search := classify(name)
		if !search {
			continue
		}
		info, err := s.statName(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && selected {
			err = s.addEntry(name, info)
		}
		if err == nil && info.IsDir() {
			err = s.walkDir(name, selected, classify)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *selector) listDir(name string) ([]string, error) {
	dir, err := s.cursor.enterDir(name)
	if err != nil {
		return nil, err
	}
	f, err := dir.Open(".")
	if err != nil {
		return nil, describeError("read directory", dir.Name(), err)
	}
	defer f.Close()
	bases, err := f.Readdirnames(0)
	slices.Sort(bases)
	return bases, describeError("read directory", dir.Name(), err)
}

func (s *selector) statName(name string) (fs.FileInfo, error) {
	dir, base, err := s.cursor.enterParent(name)
	if err != nil {
		return nil, err
	}
	info, err := dir.Lstat(base)
	return info, describeError("read", name, err)
}

// isUnreadable reports whether this user lacks the permission to read a file. Pack reports other errors.
func (s *selector) isUnreadable(name string) bool {
	dir, base, err := s.cursor.enterParent(name)
	if err != nil {
		return false
	}
	f, err := dir.OpenFile(base, os.O_RDONLY|openNonblocking, 0)
	if err == nil {
		_ = f.Close() // nothing was written
	}
	return errors.Is(err, fs.ErrPermission)
}

func (s *selector) skipName(name, reason string) {
	s.selection.Skipped = append(s.selection.Skipped, Skipped{Name: name, Reason: reason})
}

func (s *selector) lastName() string {
	if entries := s.selection.Entries; len(entries) > 0 {
		return entries[len(entries)-1].Name
	}
	return ""
}

// addEntry adds name to the selection. It first adds any parent directories that are missing.
func (s *selector) addEntry(name string, info fs.FileInfo) error {
	if len(name) > maxNameBytes {
		return fmt.Errorf("the path %.80q... is longer than the limit of %d bytes", name, maxNameBytes)
	}
	e := Entry{Name: name, Mode: info.Mode() & (fs.ModePerm | fs.ModeSticky), ModTime: info.ModTime()}
	switch mode := info.Mode(); {
	case mode.IsRegular() && s.skipsUnreadable && s.isUnreadable(name):
		s.skipName(name, "there is no permission to read it")
		return nil
	case mode.IsRegular():
		e.Type = File
		e.Size = info.Size()
		e.stamp = s.stampFile(name, info)
		if s.lacksModes {
			e.Mode &= 0o644
		}
	case mode.IsDir():
		e.Type = Dir
		if s.lacksModes {
			e.Mode = 0o755
		}
	case mode&fs.ModeSymlink != 0:
		dir, base, err := s.cursor.enterParent(name)
		if err != nil {
			return err
		}
		target, err := dir.Readlink(base)
		if err != nil {
			return describeError("read link", name, err)
		}
		e.Type = Symlink
		e.Mode = fs.ModePerm
		e.Link = filepath.ToSlash(target)
	default:
		s.skipName(name, "it is "+describeSpecialFile(mode))
		return nil
	}
	parent, _ := splitName(name)
	if !s.getsParents && !tree.IsWithin(s.lastName(), parent) {
		if err := s.addParent(parent); err != nil {
			return err
		}
	}
	if id, ok := identifyHardLink(info); ok && e.Type == File && s.hardLinks != nil {
		if i, seen := s.hardLinks[id]; seen {
			first := s.selection.Entries[i]
			e.Type = HardLink
			e.Link = first.Name
			e.Size = first.Size
		} else {
			s.hardLinks[id] = len(s.selection.Entries)
		}
	}
	s.selection.Entries = append(s.selection.Entries, e)
	s.selection.Bytes += min(e.contentBytes(), MaxBytes+1) // a sparse file could overflow the sum
	return s.limits.Check(s.selection.Files(), s.selection.Bytes)
}

func (s *selector) addParent(name string) error {
	info, err := s.statName(name)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return describeError("read", name, errNotDirectory)
	}
	return s.addEntry(name, info)
}

func describeSpecialFile(mode fs.FileMode) string {
	switch {
	case mode&fs.ModeSocket != 0:
		return "a socket"
	case mode&fs.ModeNamedPipe != 0:
		return "a named pipe"
	case mode&fs.ModeDevice != 0:
		return "a device"
	}
	return "a special file"
}
