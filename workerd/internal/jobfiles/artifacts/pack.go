// Package artifacts selects and packs the files that a job leaves for its user. It follows no link that the job has
// made, and knows nothing of the cluster. docs/design/bundles.md describes the design.
package artifacts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"runtime"
	"slices"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// Request says what to pack.
//
// Not all files in a job's directory are its own work. Inputs are artifacts of other jobs that it was given.
// Caches, and a workspace, which is a directory kept between the commands of one user, have files of earlier jobs.
// Test reports are JUnit files among the artifacts, of which weir shows a summary.
type Request struct {
	Patterns    []string // see pb.JobSpec.Artifacts
	AreRequired bool     // each pattern must match a file; Packed.Missing lists those that do not
	Root        string   // a path that no job can change; absolute patterns begin there
	Dir         string   // the working directory below Root
	Limits      bundle.Limits
	Store       *dirstore.Store // for scratch files
	Changes     *Changes        // the job's workspace changes to pack too; nil: none
	StepChanges *Changes        // for Packed.AddStepChanges; nil: none
	Secrets     [][]byte        // values that the summary of test reports must not show
	// MarkedInputs are the ids of the jobs whose artifacts are inputs of this one and have a secret in their test
	// reports. This job may have copied those reports, so its summary shows only numbers too.
	MarkedInputs []uint64
	Job          uint64 // the job's id, for advice
	// CreateFile, if set, returns the empty file to pack into, in place of a scratch file. Each call discards the last content.
	CreateFile func() (*os.File, error)
	// StartInWorkspace is the file system's time at which the job began in a workspace; 0: it has none.
	// Artifacts that were last changed before that time are listed in the bundle as work of earlier jobs.
	StartInWorkspace int64
	// AtClient is layers.Report.Artifacts. Those of the files that the job has not written are left out.
	AtClient map[uint64][]string
	// RemoveForeign, if set, removes from a selection the files that came unchanged from a cache, a workspace or
	// an input, and would pass for this job's results. It returns notes about them. lacksRequired says that
	// a required pattern has no file, so that the job will fail.
	RemoveForeign func(root *os.Root, s *bundle.Selection, lacksRequired bool) []string
}

// Packed is the result of Pack. The caller must close it.
type Packed struct {
	Notes   []string       // what was left out, for the user
	Missing []string       // patterns for which no file was kept; set only with Request.AreRequired
	Content *bundle.Packed // nil: nothing matched
	Files   int64          // number of files, not counting directories
	// WithChanges has the artifacts, which may be none, and the changes of a CI step; nil: there are no such changes.
	WithChanges *bundle.Packed
	// SecretNote says why summaries of the test reports show only numbers, or is empty. It is only for the log.
	SecretNote string
	// LeftOutNotes name the files that are left out because of Request.AtClient. They are only for the log.
	LeftOutNotes []string

	file *os.File // holds Content's data
}

// Close closes the file of the artifacts, which frees the disk space of a scratch file.
func (p *Packed) Close() {
	if p.file != nil {
		_ = p.file.Close() // whoever reads it again checks its content
	}
}

// Pack packs the files that a job's patterns match. All of the job's processes must have ended.
func Pack(ctx context.Context, r Request) (*Packed, error) {
	x := &packer{Request: r, Packed: &Packed{}, leftOut: map[uint64][]string{}}
	if err := x.selectAndPack(ctx); err != nil {
		x.Close()
		return nil, err
	}
	x.markSecretReports(ctx)
	x.markLeftOut()
	return x.Packed, nil
}

// packer is one call of Pack. It reads the Request, and fills in the Packed.
//
// selectAndPack chooses the files. If they come from several directories, packTogether merges them into one.
// packResult adds weir's own lists and the workspace's changes, and packSelection writes the bundle.
type packer struct {
	Request
	*Packed
	leftOut map[uint64][]string // the names that the client has, by the job that has stored them
}

// selected is a selection of files, together with the directory that contains them.
type selected struct {
	root *os.Root
	*bundle.Selection
	open dirsync.OpenFunc
}

// selectAndPack matches the patterns, notes what was left out, and packs the rest into one bundle. Relative
// and absolute patterns begin in different directories, so they are matched as separate groups.
func (pk *packer) selectAndPack(ctx context.Context) error {
	var parts []selected
	nothing := selected{Selection: &bundle.Selection{}}
	patterns := pk.Patterns
	// An exclusion (!PATTERN) that excludes nothing gets a note. All start out as unused. Each group then removes
	// those that it has used. text is an exclusion as the user wrote it, and pattern is its form in a group.
	unusedExclusions := slices.DeleteFunc(slices.Clone(patterns), func(text string) bool { return !parsePattern(text).excludes })
	for _, group := range groupPatterns(patterns, pk.Dir) {
		root, err := nofollow.OpenRoot(pk.Root, group.dir)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, nofollow.ErrNotDirectory) {
			pk.addNote("the working directory is gone (%v)", err)
			pk.noteLeftOut(nil, group, &bundle.Selection{Unmatched: slices.Sorted(maps.Keys(group.asGiven))})
			continue
		}
		if err != nil {
			return err
		}
		defer root.Close()
		selection, err := bundle.Match(root, group.patterns, pk.Limits)
		if err != nil {
			return err
		}
		pk.noteLeftOut(root, group, selection)
		unusedExclusions = slices.DeleteFunc(unusedExclusions, func(text string) bool {
			pattern, applies := group.exclusions[text]
			return applies && !slices.Contains(selection.UnusedExclusions, pattern)
		})
		if pk.RemoveForeign != nil {
			pk.Notes = append(pk.Notes, pk.RemoveForeign(root, selection, len(pk.Missing) > 0)...)
		}
		if pk.leaveOutUnchanged(ctx, root, selection) {
			nothing.root = root // the list of those files is packed in any case
		}
		if selection.Files() > 0 {
			parts = append(parts, selected{root: root, Selection: selection})
		}
	}
	if len(parts) == 0 {
		return pk.packResult(ctx, nothing)
	}
	for _, text := range unusedExclusions {
		pk.addNote("--artifact %q matched nothing%s", text, bundle.AdviseDepth(text))
	}
	if len(parts) > 1 {
		return pk.packTogether(ctx, parts)
	}
	pk.noteDeadLinks(parts[0].Selection)
	return pk.packResult(ctx, parts[0])
}

// packResult packs the selected artifacts and the job's workspace changes, if there are any of
// either.
func (pk *packer) packResult(ctx context.Context, s selected) error {
	switch {
	case pk.Changes != nil:
		return pk.packWithChanges(ctx, s)
	case s.Files() == 0 && len(pk.leftOut) == 0:
		return nil
	}
	// In a workspace, add a list of the artifacts that earlier jobs have left and this one has not written.
	addList(s.Selection, layers.EarlierList, pk.listEarlier(s))
	addList(s.Selection, layers.LeftOutList, pk.listLeftOut())
	return pk.packSelection(ctx, s)
}

// packSelection packs s into a new file, which replaces the result of an earlier call.
func (pk *packer) packSelection(ctx context.Context, s selected) (err error) {
	pk.Close() // packTogether packs several times, so close the file of the previous call
	pk.Files = int64(len(slices.DeleteFunc(slices.Clone(s.Entries), func(e bundle.Entry) bool { return e.Type == bundle.Dir })))
	create := pk.CreateFile
	if create == nil {
		create = pk.Store.MakeScratchFile
	}
	pk.file, pk.Content, err = packToFile(ctx, create, s)
	return err
}

// packTogether packs files from several directories into one bundle. A bundle has one root, so it first merges
// the parts in a scratch directory, by packing each part and unpacking it there.
func (pk *packer) packTogether(ctx context.Context, parts []selected) error {
	if err := checkNamesDiffer(parts); err != nil {
		return err
	}
	dir, err := pk.Store.MakeScratchDir()
	if err != nil {
		return err
	}
	defer pk.Store.DiscardDir(dir)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, part := range parts {
		if err := pk.packSelection(ctx, part); err != nil {
			return err
		}
		reader, err := bundle.NewReader(pk.Content.Manifest, pk.Content.ReadPiece)
		if err == nil {
			_, err = reader.Unpack(ctx, root, bundle.UnpackOptions{KeepOutsideLinks: true})
		}
		if err != nil {
			return err
		}
	}
	// Use Match, not bundle.All, because Match accepts unreadable directories.
	// For Match, "." leaves out .git, which the parts have only if the job has asked for it.
	all, err := bundle.Match(root, []string{".", "**/.git"}, pk.Limits)
	if err != nil {
		return err
	}
	pk.noteDeadLinks(all)
	return pk.packResult(ctx, selected{root: root, Selection: all})
}

// checkNamesDiffer returns an error if files from different parts would be stored under the same
// name.
func checkNamesDiffer(parts []selected) error {
	types := map[string]bundle.Type{}
	for _, part := range parts {
		for _, e := range part.Entries {
			if other, taken := types[e.Name]; taken && (other != bundle.Dir || e.Type != bundle.Dir) {
				return fmt.Errorf("a relative and an absolute pattern both match a file that would be stored as %q; make both absolute", e.Name)
			}
			types[e.Name] = e.Type
		}
	}
	return nil
}

// PackToScratch packs a selection of a job's files into an unlinked scratch file, which the caller
// closes. open may be nil.
func PackToScratch(
	ctx context.Context,
	store *dirstore.Store,
	root *os.Root,
	s *bundle.Selection,
	open dirsync.OpenFunc,
) (*os.File, *bundle.Packed, error) {
	return packToFile(ctx, store.MakeScratchFile, selected{root, s, open})
}

func packToFile(ctx context.Context, create func() (*os.File, error), s selected) (*os.File, *bundle.Packed, error) {
	file, err := create()
	if err != nil {
		return nil, nil, err
	}
	packed, err := bundle.Pack(ctx, s.root, s.Selection, file, bundle.PackOptions{CheckFile: newFileCheck(s.root), Open: s.open})
	if err != nil {
		_ = file.Truncate(0) // a file with a name would keep its space, which a full disk needs now
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, packed, nil
}

// newFileCheck returns a check that keeps a root worker from packing a file that the job could not
// read. On macOS and the BSDs, a job can make a hard link to any file. It returns nil on Linux,
// which forbids such links, and where containers have files of several users.
func newFileCheck(root *os.Root) func(fs.FileInfo) error {
	if runtime.GOOS == "linux" || os.Geteuid() != 0 {
		return nil
	}
	return refuseOtherOwners(root)
}

// refuseOtherOwners returns a check that accepts only files with the same owner as the directory.
// It always refuses files of the superuser.
func refuseOtherOwners(root *os.Root) func(fs.FileInfo) error {
	dir, err := root.Stat(".")
	return func(file fs.FileInfo) error {
		if err != nil {
			return err
		}
		want, _, _ := osfile.OwnerOf(dir)
		if got, _, _ := osfile.OwnerOf(file); got != want || got == 0 {
			return errors.New("it belongs to another user than the job's: copy it, instead of linking it")
		}
		return nil
	}
}
