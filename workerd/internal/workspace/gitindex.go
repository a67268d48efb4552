package workspace

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// The client sends the entries of git's index, and the worker writes the file, see gitformat-index(5). An index
// has the times of the files on its own machine: with other times, git diff-index reports all as modified.

// Flags of an entry in the index.
const (
	assumeUnchanged = 0x8000
	extendedFlags   = 0x4000 // 16 more bits of flags follow, which are the next two
	skipWorktree    = 0x4000
	intentToAdd     = 0x2000
)

type indexEntry struct {
	name     string
	id       []byte
	mode     uint32
	stage    uint16
	flags    uint16 // apart from the stage and the length of the name
	extended uint16
}

// writeIndexes writes the index of each repository, unless it would say nothing new.
func (u *Update) writeIndexes(root *os.Root, owner *bundle.Owner, isReowned bool) error {
	isStale := u.IsCold() || u.hasNewIndex || u.last.IsIndexStale || isReowned
	if !isStale && len(u.redated) == 0 {
		return nil
	}
	for x, err := range readIndexes(root, u.files) {
		if err == nil && (isStale || x.hasCleanFile(u.redated)) {
			err = x.writeFile(owner)
		}
		if err != nil {
			return fmt.Errorf("write %s.git/index: %w", x.prefix, err)
		}
	}
	return nil
}

// readIndexes returns the index that the client has sent for each repository.
func readIndexes(root *os.Root, files []tree.File) iter.Seq2[*gitIndex, error] {
	return func(yield func(*gitIndex, error) bool) {
		for i := range files {
			prefix, isIndexDir := strings.CutSuffix(files[i].Name, ".git/"+layers.IndexDir)
			if isIndexDir && (prefix == "" || strings.HasSuffix(prefix, "/")) {
				x := &gitIndex{root: root, prefix: prefix, files: files}
				if !yield(x, x.readEntries(files[i:])) {
					return
				}
			}
		}
	}
}

type gitIndex struct {
	root    *os.Root
	prefix  string // of the names in its working tree
	files   []tree.File
	entries []indexEntry
	idBytes int
}

// readEntries reads the parts in a directory, with which a list of files begins.
func (x *gitIndex) readEntries(files []tree.File) error {
	x.idBytes = sha1.Size
	if config, _ := readSmallFile(x.root, x.prefix+".git/config"); bytes.Contains(config, []byte("objectformat = sha256")) {
		x.idBytes = sha256.Size
	}
	for i := 1; i < len(files) && path.Dir(files[i].Name) == files[0].Name; i++ {
		text, err := readSmallFile(x.root, files[i].Name)
		if err != nil {
			return err
		}
		for line := range strings.SplitSeq(string(text), "\x00") {
			if line == "" {
				continue
			}
			e, ok := parseIndexEntry(line)
			if !ok || len(e.id) != x.idBytes {
				return fmt.Errorf("%s is damaged", files[i].Name)
			}
			x.entries = append(x.entries, e)
		}
	}
	return nil
}

// parseIndexEntry reads a line such as "H 100644 ID 0<tab>NAME".
func parseIndexEntry(line string) (e indexEntry, ok bool) {
	head, name, _ := strings.Cut(line, "\t")
	if len(head) < len("H 100644 0 0") || name == "" {
		return e, false
	}
	mode, modeErr := strconv.ParseUint(head[2:8], 8, 32)
	id, idErr := hex.DecodeString(head[9 : len(head)-2])
	e = indexEntry{name: name, id: id, mode: uint32(mode), stage: uint16(head[len(head)-1]-'0') & 3}
	if head[0] >= 'a' {
		e.flags = assumeUnchanged
	}
	switch head[0] {
	case 'S', 's':
		e.extended = skipWorktree
	case 'N':
		e.extended = intentToAdd
	}
	return e, modeErr == nil && idErr == nil
}

func (x *gitIndex) newHash() hash.Hash {
	if x.idBytes == sha256.Size {
		return sha256.New()
	}
	return sha1.New()
}

// hasCleanFile reports whether one of some files is as the index has it.
func (x *gitIndex) hasCleanFile(files []*tree.File) bool {
	byName := map[string]*tree.File{}
	for _, f := range files {
		if name, isBelow := strings.CutPrefix(f.Name, x.prefix); isBelow {
			byName[name] = f
		}
	}
	return slices.ContainsFunc(x.entries, func(e indexEntry) bool { return x.isClean(byName[e.name], e) })
}

// isClean reports whether a file, which may be nil, has the content of an entry.
func (x *gitIndex) isClean(f *tree.File, e indexEntry) bool {
	if f == nil || f.Type == tree.Directory || e.stage != 0 || e.extended != 0 {
		return false
	}
	if f.GitID == (tree.GitID{}) {
		f.GitID = x.identifyFile(f)
	}
	if f.GitID == tree.GitID(e.id) {
		return true
	}
	pointer := fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%x\nsize %d\n", f.Digest, f.Size)
	return x.identifyBlob(strings.NewReader(pointer), int64(len(pointer))) == tree.GitID(e.id)
}

// identifyFile returns zeros for a file that it cannot read. git then looks for itself.
func (x *gitIndex) identifyFile(f *tree.File) tree.GitID {
	if f.Type == tree.Symlink {
		target, _ := x.root.Readlink(f.Name)
		return x.identifyBlob(strings.NewReader(target), int64(len(target)))
	}
	file, info, err := openRegular(x.root, f.Name)
	if err != nil {
		return tree.GitID{}
	}
	defer file.Close()
	return x.identifyBlob(file, info.Size())
}

func (x *gitIndex) identifyBlob(content io.Reader, size int64) tree.GitID {
	sum := x.newHash()
	_, _ = fmt.Fprintf(sum, "blob %d\x00", size) // a hash takes everything
	if _, err := io.CopyN(sum, content, size); err != nil {
		return tree.GitID{}
	}
	return tree.GitID(sum.Sum(nil))
}

func (x *gitIndex) writeFile(owner *bundle.Owner) error {
	slices.SortFunc(x.entries, func(a, b indexEntry) int {
		return cmp.Or(strings.Compare(a.name, b.name), cmp.Compare(a.stage, b.stage))
	})
	order, version := binary.BigEndian, uint32(2)
	if slices.ContainsFunc(x.entries, func(e indexEntry) bool { return e.extended != 0 }) {
		version = 3
	}
	index := order.AppendUint32(order.AppendUint32([]byte("DIRC"), version), uint32(len(x.entries)))
	disk := statter{root: x.root}
	defer disk.close()
	for _, e := range x.entries {
		var stat tree.Stat
		if f := tree.Find(x.files, x.prefix+e.name); x.isClean(f, e) {
			stat, _ = disk.statName(f.Name) // without it, git compares the content
		}
		index = appendIndexEntry(index, e, stat)
	}
	sum := x.newHash()
	sum.Write(index)
	name := x.prefix + ".git/index"
	if err := x.root.RemoveAll(name); err != nil { // the last job may have left a link
		return err
	}
	err := x.root.WriteFile(name, sum.Sum(index), 0o644)
	if owner != nil {
		err = errors.Join(err, x.root.Lchown(name, owner.UID, owner.GID))
	}
	return err
}

func appendIndexEntry(index []byte, e indexEntry, s tree.Stat) []byte {
	order, start := binary.BigEndian, len(index)
	for _, n := range [...]uint32{
		uint32(s.Changed / 1e9), uint32(s.Changed % 1e9), uint32(s.Modified / 1e9), uint32(s.Modified % 1e9),
		0 /* the device */, uint32(s.Inode), e.mode, s.UID, s.GID, uint32(s.Size),
	} {
		index = order.AppendUint32(index, n)
	}
	index = append(index, e.id...)
	if flags := e.flags | e.stage<<12 | uint16(min(len(e.name), 0xfff)); e.extended == 0 {
		index = order.AppendUint16(index, flags)
	} else {
		index = order.AppendUint16(order.AppendUint16(index, flags|extendedFlags), e.extended)
	}
	index = append(index, e.name...)
	return append(index, make([]byte, 8-(len(index)-start)%8)...)
}
