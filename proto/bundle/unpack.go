package bundle

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// UnpackOptions are the options of Unpack.
type UnpackOptions struct {
	// Patterns selects entries (see CheckPattern). If it has only exclusions, or is empty, all
	// other entries are selected.
	Patterns []string
	// Only, if set, selects entries instead of Patterns. The directories above them are selected too.
	Only func(name string) bool
	// KeepOutsideLinks also creates the symbolic links that point out of the root. Otherwise they
	// are skipped and reported, which is right for a download to a user's own machine.
	KeepOutsideLinks bool
	// RefuseGit fails, before anything is written, if a name has a .git component in any spelling.
	RefuseGit bool
	// Skip, if set, is called for each selected file and link. It returns the reason to leave the
	// entry out, or "" to unpack it.
	Skip func(name string) (reason string)
	// KeepLocal protects a directory in which a user works:
	//  - A file that already has the right content is left untouched.
	//  - A replaced file gains no permission.
	//  - A link is not replaced by a directory, and a link to a directory is not replaced by a file.
	//  - A file is skipped if a non-empty directory has its name.
	//  - Skip is also called before a directory replaces a file, and again before each replacement.
	KeepLocal bool
	// MakeBackupDir, if set, makes replacements crash-safe. It returns an empty directory, which
	// receives the old versions of the files whose content is replaced. After a power cut, each of
	// those files has either its old or its new content, and its backup is complete.
	MakeBackupDir func() (string, error)
	// InPlace writes each file whose name is free under that name at once, which is faster. An
	// error or a crash may then leave a partial file, so use it only for a directory that is
	// discarded in that case. It has no effect with KeepLocal or MakeBackupDir.
	InPlace bool
	// NewestTime, if set, is the latest modification time that a file gets.
	NewestTime time.Time
	// Digested, if set, is called with the SHA-256 of each file that is written. It is not called
	// for additional hard links to a file.
	Digested func(name string, sum [sha256.Size]byte)
	// Owner, if set, becomes the owner of everything that Unpack creates.
	Owner *Owner
	// Progress, if set, is called often with the bytes written so far and the bytes to write.
	Progress func(bytes, total int64)
}

// Owner is a user and a group.
type Owner struct{ UID, GID int }

// Unpacked says what Unpack did.
type Unpacked struct {
	Files     int64 // files and links, without directories
	Bytes     int64
	Unmatched []string  // patterns that matched nothing
	Skipped   []Skipped // links that point outside, and what the option Skip has left out

	Unchanged int64    // files and links that KeepLocal has left untouched; Files does not count them
	Notes     []string // messages for the user, e.g. that a link was replaced
}

// Unpack writes the entries into root, and never anywhere else. Without InPlace, each file or link
// is put in place atomically, so after an error every file is either the old version or the complete
// new version. An existing link is replaced, not followed. An existing directory keeps its mode and
// owner. It is an error if a non-empty directory has the name of a file. Without MakeBackupDir,
// nothing is synced to disk. The functions in options are called one at a time.
func (r *Reader) Unpack(ctx context.Context, root *os.Root, options UnpackOptions) (*Unpacked, error) {
	entries, err := r.Entries(ctx)
	if err != nil {
		return nil, err
	}
	u := &unpacker{
		reader: r, root: root, cursor: newCursor(root), options: options, entries: entries,
		tempName: tree.NewTempName(), standIns: map[int]string{}, skippedLate: map[string]bool{},
	}
	defer u.cursor.close()
	if options.MakeBackupDir != nil {
		u.writer = &tree.Writer{Root: root, MakeBackupDir: options.MakeBackupDir, NoteLostCopy: u.noteLostCopy}
	}
	if err := u.applyPatterns(); err != nil {
		return nil, err
	}
	if err := u.checkNames(); err != nil {
		return nil, err
	}
	u.applySkip()
	// Create links after files, so that no file can be written through a link.
	err = u.forEachSelected(ctx, Dir, u.makeDirectory)
	if err == nil {
		err = u.writeFiles(ctx)
	}
	if err == nil {
		err = u.forEachSelected(ctx, HardLink, u.makeHardLink)
	}
	if err == nil {
		err = u.forEachSelected(ctx, Symlink, u.makeSymlink)
	}
	if u.writer != nil {
		u.writer.Close()
	}
	if err := cmp.Or(err, u.finishDirectories()); err != nil {
		return nil, err
	}
	u.noteDeadLinks()
	return &u.result, nil
}

// unpacker is one call of Unpack. It works in passes over the entries: directories, files, hard links and
// symbolic links. At the end, the directories get their modes and times.
type unpacker struct {
	reader   *Reader
	root     *os.Root
	cursor   *cursor
	options  UnpackOptions
	entries  []Entry
	selected []bool // for each entry, whether it is to be unpacked
	// standIns maps the index of an unselected file to the name of a selected hard link to it. The
	// file's content is written under that name.
	standIns    map[int]string
	skippedLate map[string]bool // names skipped after their content was read
	tempName    string          // the name under which a file or link is made in its directory, before it is renamed
	dirs        []unfinishedDir
	result      Unpacked

	writer       *tree.Writer   // nil: files are replaced without backup or sync
	waiting      []*tree.Change // replacements that writer has yet to apply
	waitingBytes int64
}

// unfinishedDir is a directory that gets its mode once its content is there.
type unfinishedDir struct {
	entry   *Entry
	mode    fs.FileMode
	existed bool
}

func (u *unpacker) applyPatterns() error {
	if u.options.Only != nil {
		u.selected = markWithParents(u.entries, u.options.Only)
		return nil
	}
	selected, set, err := markEntries(u.entries, u.options.Patterns)
	if err != nil {
		return err
	}
	u.selected = selected
	u.result.Unmatched = listUnmatched(set.include)
	for _, text := range listUnmatched(set.exclude) {
		u.addNote("%q matched nothing%s", text, AdviseDepth(text))
	}
	return nil
}

func (u *unpacker) forEachSelected(ctx context.Context, kind Type, unpack func(context.Context, *Entry) error) error {
	for i := range u.entries {
		if e := &u.entries[i]; u.selected[i] && e.Type == kind {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := unpack(ctx, e); err != nil {
				return describeError("unpack", e.Name, err)
			}
		}
	}
	return u.applyWaiting(ctx)
}

func (u *unpacker) makeDirectory(ctx context.Context, e *Entry) error {
	dir, base, err := u.cursor.enterParent(e.Name)
	if err != nil {
		return err
	}
	info, err := dir.Lstat(base)
	if err == nil && info.IsDir() {
		// Ignore a failed Chmod. If another user owns the directory, writing into it reports the
		// error.
		if info.Mode()&0o700 != 0o700 && dir.Chmod(base, info.Mode()|0o700) == nil {
			u.dirs = append(u.dirs, unfinishedDir{entry: e, mode: info.Mode(), existed: true})
		}
		return nil
	}
	if err == nil {
		u.noteReplacedLink(dir, e.Name, Dir)
		if err := u.removeFile(ctx, dir, e.Name); err != nil {
			return err
		}
	}
	// Create the directory with a mode as close to the final mode as possible, in case this process
	// is killed.
	if err := dir.Mkdir(base, e.Mode.Perm()&0o755|0o700); err != nil {
		return err
	}
	u.dirs = append(u.dirs, unfinishedDir{entry: e, mode: e.Mode})
	return nil
}

// finishDirectories gives the directories their final mode, and new ones their time and owner. It
// works from the bottom up, because a parent's mode may lock this user out.
func (u *unpacker) finishDirectories() error {
	var first error
	for _, d := range slices.Backward(u.dirs) {
		dir, base, err := u.cursor.enterParent(d.entry.Name)
		if err == nil {
			err = dir.Chmod(base, d.mode)
		}
		if err == nil && !d.existed {
			err = cmp.Or(setTime(dir, base, u.limitTime(d.entry.ModTime)), u.setOwner(dir, base))
		}
		first = cmp.Or(first, describeError("unpack", d.entry.Name, err))
	}
	return first
}

// planFiles returns the entries whose headers to read, their pieces, and the bytes to write.
// When everything is unpacked, all headers and the trailer are checked.
func (u *unpacker) planFiles(everything bool) (indexes, plan []int, total int64) {
	for i := range u.entries {
		if e := &u.entries[i]; u.selected[i] && e.Type == HardLink {
			if file, _ := findEntry(u.entries, e.Link); !u.selected[file] && u.standIns[file] == "" {
				u.standIns[file] = e.Name
			}
		}
	}
	for i := range u.entries {
		e := &u.entries[i]
		isSelectedFile := u.selected[i] && e.Type == File
		if everything || isSelectedFile || u.standIns[i] != "" {
			indexes = append(indexes, i)
			plan = u.reader.planRange(plan, e.offset, u.reader.entryEnd(u.entries, i))
			total += e.contentBytes()
		}
	}
	if end := u.reader.streamBytes(); everything {
		plan = u.reader.planRange(plan, end-trailerBytes, end)
	}
	return indexes, plan, total
}

func (u *unpacker) writeFiles(ctx context.Context) error {
	everything := !slices.Contains(u.selected, false)
	indexes, plan, total := u.planFiles(everything)
	pieces, err := u.reader.openPieces(ctx, plan)
	if err != nil {
		return err
	}
	defer pieces.Close()
	copier := newCopier(nil)
	if u.options.Progress != nil {
		copier.progress = func(copied int64) { u.options.Progress(copied, total) }
	}
	batches := &batchWriter{unpacker: u}
	for _, i := range indexes {
		if err = u.unpackContent(ctx, i, pieces, copier, batches); err != nil {
			break
		}
	}
	// The batches hold earlier files, so their error comes first.
	if err := cmp.Or(batches.flush(ctx), err); err != nil {
		return err
	}
	u.result.Bytes = copier.copied
	if everything {
		if err := u.reader.readTrailer(pieces); err != nil {
			return err
		}
	}
	return u.applyWaiting(ctx)
}

// unpackContent checks the header of entry i. If the entry is a file, it writes the file or adds it to batches.
func (u *unpacker) unpackContent(ctx context.Context, i int, pieces *pieceReader, copier *copier, batches *batchWriter) error {
	if err := cmp.Or(ctx.Err(), u.reader.readHeader(pieces, u.entries, i)); err != nil {
		return err
	}
	e := &u.entries[i]
	if e.Type != File {
		return nil
	}
	name := cmp.Or(u.standIns[i], e.Name)
	copyContent := func(to io.Writer) error { return copier.copyAndDigest(ctx, to, pieces, e, u.options.Digested) }
	if !batches.canWrite(name, e) {
		if err := batches.flush(ctx); err != nil {
			return err
		}
		return u.writeFile(ctx, name, e, copyContent)
	}
	var content bytes.Buffer
	if err := copyContent(&content); err != nil {
		return describeError("unpack", name, err)
	}
	return batches.addFile(ctx, bufferedFile{name: name, entry: e, content: content.Bytes()})
}

// writeFile puts the file of an entry at name.
func (u *unpacker) writeFile(ctx context.Context, name string, e *Entry, copyContent func(to io.Writer) error) error {
	if u.options.InPlace && !u.protectsLocalFiles() {
		dir, base, err := u.cursor.enterParent(name)
		if err == nil {
			err = u.createFile(dir, base, e, copyContent)
		}
		if err == nil {
			u.result.Files++
		}
		if !errors.Is(err, fs.ErrExist) {
			return describeError("unpack", name, err)
		}
	}
	err := u.replaceName(ctx, name, File, func(dir *os.Root) error { return u.createFile(dir, u.tempName, e, copyContent) })
	return describeError("unpack", name, err)
}

// createFile makes the file of an entry as base in dir. If that name is taken, even by a link, it
// fails with fs.ErrExist before it calls copyContent.
func (u *unpacker) createFile(dir *os.Root, base string, e *Entry, copyContent func(to io.Writer) error) error {
	f, err := dir.OpenFile(base, os.O_WRONLY|os.O_CREATE|os.O_EXCL|openNonblocking|tree.LargeFile, 0o600)
	if err != nil {
		return err
	}
	err = copyContent(f)
	return cmp.Or(err, f.Chmod(e.Mode), f.Close(), setTime(dir, base, u.limitTime(e.ModTime)), u.setOwner(dir, base))
}

// protectsLocalFiles reports whether the files that are replaced may be a user's own.
func (u *unpacker) protectsLocalFiles() bool { return u.options.KeepLocal || u.writer != nil }

func (u *unpacker) makeHardLink(ctx context.Context, e *Entry) error {
	file, _ := findEntry(u.entries, e.Link)
	target := cmp.Or(u.standIns[file], e.Link)
	if target == e.Name {
		return nil
	}
	if u.skippedLate[target] {
		u.skipName(e.Name, fmt.Sprintf("it is another name of %q, which was skipped", target))
		return nil
	}
	parent, _ := splitName(e.Name)
	temp := joinName(parent, u.tempName)
	// Remove the temporary link afterwards: rename leaves it behind if both names are already the
	// same file.
	defer func() { _ = u.root.Remove(temp) }()
	return u.replaceName(ctx, e.Name, HardLink, func(*os.Root) error {
		if u.options.KeepLocal && u.hasNarrowerMode(e.Name, target) {
			// Hard links share their mode, so make a copy instead.
			return u.copyFile(target, temp)
		}
		return u.root.Link(target, temp)
	})
}

func (u *unpacker) makeSymlink(ctx context.Context, e *Entry) error {
	if !u.options.KeepOutsideLinks && !staysInside(e, u.lookUpName) {
		reason := fmt.Sprintf("it is a link to %q, which does not lead to a place inside the directory", e.Link)
		u.skipName(e.Name, reason)
		return nil
	}
	return u.replaceName(ctx, e.Name, Symlink, func(dir *os.Root) error {
		err := dir.Symlink(e.Link, u.tempName)
		if err == nil && !e.ModTime.IsZero() {
			err = setLinkTime(dir, u.tempName, e.ModTime)
		}
		return cmp.Or(err, u.setOwner(dir, u.tempName))
	})
}

func (u *unpacker) setOwner(dir *os.Root, base string) error {
	if owner := u.options.Owner; owner != nil {
		return dir.Lchown(base, owner.UID, owner.GID)
	}
	return nil
}

func setTime(dir *os.Root, base string, modTime time.Time) error {
	if modTime.IsZero() {
		return nil
	}
	return dir.Chtimes(base, time.Time{}, modTime)
}
