package workspace

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
)

// Changes are what a job has done to the files that git tracks or would add.
type Changes struct {
	Written []bundle.Entry // files and links, in order
	Removed []string       // in order, with directories
	// HasMovedHead means that the job has committed, stashed or checked out something, so that its files
	// belong to another state of the repository than the user's.
	HasMovedHead bool
}

// IsEmpty reports whether no file has changed.
func (c *Changes) IsEmpty() bool { return len(c.Written)+len(c.Removed) == 0 }

// EndJob looks at the directory after the job. It brings the record up to date, and returns the job's changes.
func (u *Update) EndJob(root *os.Root, clockDir string) (*Changes, error) {
	s := &scanner{root: root, startedAt: u.startedAt, changedFlags: isOutput | isEcho}
	err := s.scanTree(u.files)
	if err != nil {
		return nil, err
	}
	u.files, u.HasChanges, u.IsIndexStale = s.after, !s.changes.IsEmpty(), s.isIndexStale()
	u.Ended, err = filetimes.Now(clockDir)
	return &s.changes, err
}

// Refresh records what has happened to the directory since the last job, such as the work of a program that cleans
// disks, so that the next update undoes it. Otherwise the next job would run with it, and pass it to the user's tree as its own.
func (r *Record) Refresh(root *os.Root) error {
	s := &scanner{root: root, startedAt: r.Ended + 1}
	if err := s.scanTree(r.files); err != nil {
		return err
	}
	var err error
	for old, f := range tree.Pair(r.files, s.after) {
		if name := cmp.Or(old, f).Name; hasIgnoreRules(name) && (old == nil || f == nil || !f.HasSameContent(old)) {
			err = fmt.Errorf("%s has changed, so outputs cannot be told from strays", name)
		}
	}
	r.files, r.IsIndexStale = s.after, r.IsIndexStale || s.isIndexStale() || s.hasNewStamps
	return err
}

// scanTree compares the whole directory with the files of a record.
func (s *scanner) scanTree(files []tree.File) error {
	top, err := tree.OpenDir(s.root, ".")
	if err != nil {
		return err
	}
	defer top.Close()
	s.all, s.before, s.after = files, files, make([]tree.File, 0, len(files)+len(files)/64)
	bases, err := top.ListNames()
	if err == nil {
		_, err = s.scanDir(top, "", bases, place{})
	}
	for i := range s.before {
		s.noteRemoved(&s.before[i])
	}
	return err
}

func (s *scanner) isIndexStale() bool { return s.hasChangedGit || s.indexes != s.repositories }

// scanner walks a directory and its record side by side.
type scanner struct {
	root         *os.Root
	startedAt    int64
	changedFlags uint8 // for the files that differ from the record
	all          []tree.File
	before       []tree.File // those that the walk has not reached yet
	after        []tree.File
	changes      Changes
	deleted      map[string]bool // tracked names that the upload lacks, with their directories; nil until it is needed

	hasNewStamps, hasChangedGit bool
	repositories, indexes       int // the latter only if untouched
}

// place is what a directory passes on to its entries.
type place struct {
	rules   *ignoreRules
	opened  int // the length of the prefix of the open directory, which may be further up
	isInGit bool
}

// scanDir scans the entries of a directory, and reports whether all of them are in the record now.
func (s *scanner) scanDir(dir tree.Dir, prefix string, bases []string, p place) (hasAll bool, err error) {
	slices.Sort(bases)
	if _, hasGit := slices.BinarySearch(bases, ".git"); hasGit && !p.isInGit && tree.Find(s.all, prefix+".git") != nil {
		p.rules = readRepositoryRules(s.root, prefix)
		s.repositories++
	}
	if _, hasRules := slices.BinarySearch(bases, ".gitignore"); hasRules && !p.isInGit {
		p.rules = readIgnoreRules(s.root, prefix+".gitignore", prefix, p.rules)
	}
	hasAll = true
	for _, base := range bases {
		name, count := prefix+base, len(s.after)
		stat, err := dir.Stat(name[p.opened:])
		if err == nil {
			err = s.scanEntry(dir, name, stat, p)
		}
		if err != nil {
			return false, err
		}
		hasAll = hasAll && len(s.after) > count
	}
	return hasAll, nil
}

// scanBelow is scanDir for a directory in or below dir. In a large tree, opening them all would take most of the time.
func (s *scanner) scanBelow(dir tree.Dir, name string, isKnown bool, p place) (hasAll bool, err error) {
	const maxPathBytes = 512
	prefix := name + "/"
	var bases []string
	if isKnown && len(name)-p.opened < maxPathBytes {
		for i := 0; i < len(s.before) && strings.HasPrefix(s.before[i].Name, prefix); i++ {
			if base := s.before[i].Name[len(prefix):]; !strings.Contains(base, "/") {
				bases = append(bases, base)
			}
		}
		return s.scanDir(dir, prefix, bases, p)
	}
	if dir, err = dir.OpenBelow(name[p.opened:]); err != nil {
		return false, err
	}
	defer dir.Close()
	if bases, err = dir.ListNames(); err != nil {
		return false, err
	}
	p.opened = len(prefix)
	return s.scanDir(dir, prefix, bases, p)
}

// takeRecorded returns the recorded file with a name, or nil. Those before it are gone.
func (s *scanner) takeRecorded(name string) *tree.File {
	for len(s.before) > 0 {
		f := &s.before[0]
		if f.Name != name && bundle.CompareNames(f.Name, name) > 0 {
			break
		}
		if s.before = s.before[1:]; f.Name == name {
			return f
		}
		s.noteRemoved(f)
	}
	return nil
}

func (s *scanner) scanEntry(dir tree.Dir, name string, stat tree.Stat, p place) error {
	old, base := s.takeRecorded(name), path.Base(name)
	f := tree.File{Name: name, Type: tree.TypeOf(stat.Mode), Layer: noLayer}
	p.isInGit = p.isInGit || base == ".git"
	switch {
	case old != nil && old.Type == f.Type:
		f = *old
	case old != nil:
		s.noteRemoved(old)
	case p.isInGit && base == "index" && f.Type == tree.Regular && path.Base(path.Dir(name)) == ".git":
		if stat.Changed < s.startedAt {
			s.indexes++
		}
		return nil
	case base == ".git" && name != base: // of a repository that the job has made
		return nil
	case p.isInGit: // the next update removes it
	case p.rules.isIgnored(name, f.Type == tree.Directory) && !s.isTracked(name):
		return nil
	}
	switch {
	case f.Type == 0: // such as a socket
		return nil
	case f.Type != tree.Directory:
		return s.scanFile(f, stat, p.isInGit)
	}
	isSource := f.Layer != noLayer
	isKnown := f.Flags&isComplete != 0 && f.Stamp == stampOf(stat)
	f.Stamp, f.Flags = stampOf(stat), 0
	s.after = append(s.after, f)
	count := len(s.after)
	hasAll, err := s.scanBelow(dir, name, isKnown, p)
	if hasAll {
		s.after[count-1].Flags = isComplete
	}
	if !isSource && !p.isInGit && len(s.after) == count { // git knows no empty directories
		if s.after = s.after[:count-1]; errors.Is(err, fs.ErrPermission) {
			return nil
		}
	}
	return err
}

// isTracked reports whether git's index has a name that the record lacks, or something below it. Such a file comes
// back whatever git ignores.
func (s *scanner) isTracked(name string) bool {
	if s.deleted != nil {
		return s.deleted[name]
	}
	s.deleted = map[string]bool{}
	for x, err := range readIndexes(s.root, s.all) {
		for _, e := range x.entries {
			if name := x.prefix + e.name; err == nil && e.extended != skipWorktree && tree.Find(s.all, name) == nil {
				for ; name != "." && name != "/"; name = path.Dir(name) {
					s.deleted[name] = true
				}
			}
		}
	}
	return s.deleted[name]
}

// scanFile compares a file or link with what the record has of it.
func (s *scanner) scanFile(old tree.File, stat tree.Stat, isInGit bool) (err error) {
	f := old
	if f.Stamp = stampOf(stat); f.Stamp == old.Stamp {
		s.after = append(s.after, f)
		return nil
	}
	s.hasNewStamps = true
	e := bundle.Entry{Name: f.Name, Type: bundle.Type(f.Type), Mode: stat.Mode.Perm(), ModTime: time.Unix(0, stat.Modified)}
	if f.Type == tree.Symlink {
		e.Link, err = s.root.Readlink(f.Name)
		e.Link = filepath.ToSlash(e.Link)
		f.Digest = sha256.Sum256([]byte(e.Link))
	} else if e.Size, f.Size = stat.Size, stat.Size; !isInGit || old.Stamp != 0 {
		f.Digest, err = digestFile(s.root, f.Name)
		if runtime.GOOS == "windows" && old.IsExecutable { // the system has no such bit, and the user's script must keep it
			e.Mode |= 0o111
		}
		f.IsExecutable = e.Mode&0o100 != 0
	}
	if old.Stamp == 0 || !f.HasSameContent(&old) {
		f.Layer, f.Flags, f.GitID = noLayer, s.changedFlags, tree.GitID{}
		if isInGit {
			s.noteGitChange(f.Name)
		} else {
			s.changes.Written = append(s.changes.Written, e)
		}
	}
	s.after = append(s.after, f)
	return err
}

func (s *scanner) noteRemoved(f *tree.File) {
	if tree.IsInGit(f.Name) {
		s.noteGitChange(f.Name)
	} else {
		s.changes.Removed = append(s.changes.Removed, f.Name)
	}
}

// noteGitChange notices a change of HEAD, of the branch that it names, or of the stash.
func (s *scanner) noteGitChange(name string) {
	s.hasChangedGit = true
	top, inGit, _ := strings.Cut("/"+name, "/.git/")
	gitDir := strings.TrimPrefix(top+"/.git/", "/")
	if tree.Find(s.all, gitDir+"HEAD") == nil {
		return
	}
	head, _ := readSmallFile(s.root, gitDir+"HEAD") // without it, HEAD counts as changed anyway
	switch {
	case inGit == "HEAD" || inGit == "refs/stash" || inGit == "logs/refs/stash":
		s.changes.HasMovedHead = true
	case "ref: "+inGit+"\n" == string(head):
		s.changes.HasMovedHead = s.changes.HasMovedHead || !s.isPackedUnchanged(gitDir, inGit)
	}
}

// isPackedUnchanged reports whether git gc has moved a branch from its own file into packed-refs.
func (s *scanner) isPackedUnchanged(gitDir, branch string) bool {
	sent := tree.Find(s.all, gitDir+branch)
	if _, err := s.root.Lstat(gitDir + branch); err == nil || sent == nil {
		return false
	}
	packed, _ := readSmallFile(s.root, gitDir+"packed-refs") // without it, the branch is gone
	for line := range strings.Lines(string(packed)) {
		if commit, isBranch := strings.CutSuffix(line, " "+branch+"\n"); isBranch {
			return sha256.Sum256([]byte(commit+"\n")) == sent.Digest
		}
	}
	return false
}

// openRegular opens a regular file. A job may have left a pipe in its place, which would block.
func openRegular(root *os.Root, name string) (*os.File, fs.FileInfo, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: name, Err: bundle.ErrNotFile}
	}
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, info, nil
}

func digestFile(root *os.Root, name string) (digest [sha256.Size]byte, err error) {
	file, _, err := openRegular(root, name)
	if err != nil {
		return digest, err
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return [sha256.Size]byte(sum.Sum(nil)), err
}

// maxSmallFileBytes limits what is read of a .gitignore, or of a part of git's index.
const maxSmallFileBytes = 4 << 20

func readSmallFile(root *os.Root, name string) ([]byte, error) {
	file, _, err := openRegular(root, name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxSmallFileBytes))
}
