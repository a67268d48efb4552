package tree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
)

// Scan lists the files below root. Nothing may change them meanwhile.
//
// previous is an earlier list, or nil. A file whose stamp is unchanged is not read. A file whose
// content is unchanged keeps its entry from previous, with a new stamp. For a name that is new or
// has changed its type, belongs decides whether it is listed; a nil belongs accepts all. A
// directory that does not belong is not entered, and a new directory without read permission counts
// as empty.
//
// A directory has a stamp only if all of its entries are listed, since the next scan then need not
// open it. A caller that removes a file from the list but leaves it on disk must set the stamp of
// the file's directory to 0.
func Scan(root *os.Root, previous []File, belongs func(name string, t Type) bool) ([]File, error) {
	rootDir, err := OpenDir(root, ".")
	if err != nil {
		return nil, err
	}
	defer rootDir.Close()
	bases, err := rootDir.ListNames()
	if err != nil {
		return nil, err
	}
	s := &scanner{belongs: belongs, ahead: previous, files: make([]File, 0, len(previous)+len(previous)/64)}
	_, err = s.scanEntries(openDir{"", rootDir}, "", bases)
	return s.files, err
}

// scanner walks a directory and its previous list side by side. The name of each openDir that it
// passes around is a path prefix that ends with a slash. That open directory may be several levels
// above the entry being scanned.
type scanner struct {
	belongs func(name string, t Type) bool
	ahead   []File // the previous files that the walk has not reached yet
	files   []File
}

// scanEntries scans the entries of a directory, and reports whether all of them are listed.
func (s *scanner) scanEntries(above openDir, prefix string, bases []string) (hasAll bool, err error) {
	slices.Sort(bases)
	hasAll = true
	for _, base := range bases {
		count := len(s.files)
		if err := s.scanEntry(above, prefix+base); err != nil {
			return false, err
		}
		hasAll = hasAll && len(s.files) > count
	}
	return hasAll, nil
}

// takePrevious advances through the previous list up to name, and returns the entry for name, or
// nil.
func (s *scanner) takePrevious(name string) *File {
	for len(s.ahead) > 0 {
		f := &s.ahead[0]
		if f.Name == name {
			s.ahead = s.ahead[1:]
			return f
		}
		if CompareNames(f.Name, name) > 0 {
			break
		}
		s.ahead = s.ahead[1:]
	}
	return nil
}

// scanEntry adds one name, and all that is below it, to the list. A new name is added only if it belongs. A file
// is read only if it is new or its stamp has changed, and keeps its previous entry if its content is the same.
func (s *scanner) scanEntry(above openDir, name string) error {
	relative := name[len(above.name):]
	stat, err := above.dir.Stat(relative)
	if err != nil {
		return err
	}
	fileType := TypeOf(stat.Mode)
	old := s.takePrevious(name)
	if old != nil && old.Type != fileType {
		old = nil
	}
	switch {
	case fileType == Absent:
		return nil
	case old == nil && s.belongs != nil && !s.belongs(name, fileType):
		return nil
	case fileType == Directory:
		return s.scanDirectory(above, name, stat, old)
	case old != nil && old.Stamp == stat.Stamp():
		s.addFile(*old, stat)
		return nil
	}
	f, err := describeEntry(above.dir, relative, name, stat)
	if err != nil {
		return fmt.Errorf("read %q: %w", name, err)
	}
	if old != nil && runtime.GOOS == "windows" {
		// Windows has no executable bit, so keep the recorded one: a script must stay executable.
		f.IsExecutable = old.IsExecutable
	}
	if old != nil && old.HasSameContent(&f) {
		f = *old
		f.Stamp = stat.Stamp()
	}
	s.addFile(f, stat)
	return nil
}

func (s *scanner) addFile(f File, stat Stat) {
	f.OnDisk = stat.Attributes()
	s.files = append(s.files, f)
}

// maxPathBytes is a length that every system accepts for a path relative to an open directory.
const maxPathBytes = 512

func (s *scanner) scanDirectory(above openDir, name string, stat Stat, old *File) (err error) {
	f := File{Name: name, Type: Directory, Time: stat.Modified}
	if old != nil {
		f = *old
	}
	position := len(s.files)
	s.addFile(f, stat)
	var hasAll bool
	if f.Stamp == stat.Stamp() && len(name)-len(above.name) < maxPathBytes {
		// The directory is unchanged, so take its names from the previous list. In a large tree,
		// opening all directories would take most of the time.
		hasAll, err = s.scanEntries(above, name+"/", s.listPrevious(name+"/"))
	} else {
		hasAll, err = s.openAndScan(above, name)
	}
	s.files[position].Stamp = 0
	if hasAll {
		s.files[position].Stamp = stat.Stamp()
	}
	isNewAndEmpty := old == nil && len(s.files) == position+1
	if isNewAndEmpty && errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// listPrevious returns the previous entries of the directory that the walk has just reached.
func (s *scanner) listPrevious(prefix string) (bases []string) {
	for i := range s.ahead {
		base, isBelow := strings.CutPrefix(s.ahead[i].Name, prefix)
		if !isBelow {
			break
		}
		if !strings.Contains(base, "/") {
			bases = append(bases, base)
		}
	}
	return bases
}

func (s *scanner) openAndScan(above openDir, name string) (hasAll bool, err error) {
	dir, err := above.dir.OpenBelow(name[len(above.name):])
	if err != nil {
		return false, err
	}
	defer dir.Close()
	bases, err := dir.ListNames()
	if err != nil {
		return false, err
	}
	return s.scanEntries(openDir{name + "/", dir}, name+"/", bases)
}
