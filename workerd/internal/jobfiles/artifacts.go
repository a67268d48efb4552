package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

// maxUploadFaults is how often an upload may fail although the cluster answers.
const maxUploadFaults = 5

// Artifacts are the packed artifacts of an attempt. The caller must close them.
type Artifacts struct {
	Notes   []string // what was left out, for the user
	Missing []string // with --require-artifacts, the patterns of which nothing is kept
	Bundle  string   // its id, once Upload has stored any

	attempt *Attempt
	file    *os.File       // nil: nothing matched
	packed  *bundle.Packed // in file
	files   int64          // without directories
}

// Close frees the disk space of the artifacts.
func (x *Artifacts) Close() {
	if x.file != nil {
		_ = x.file.Close() // it has no name, and is no longer needed
	}
}

// selected is a selection with the directory that it is from.
type selected struct {
	root *os.Root
	*bundle.Selection
	open func(*bundle.Entry) (io.ReadCloser, error) // see bundle.PackOptions
}

// PackArtifacts packs the files that the job's patterns match. None of its processes may be left. A
// *jobfault.Failure says why the artifacts cannot be kept.
func (a *Attempt) PackArtifacts(ctx context.Context, from Tree) (*Artifacts, error) {
	defer phase.Begin(ctx, phase.Uploading)()
	x := &Artifacts{attempt: a}
	err := a.explainLimit(x.selectAndPack(ctx, from))
	if syserr.IsDiskFull(err) && a.MakeRoom() {
		x.Close()
		x = &Artifacts{attempt: a}
		err = a.explainLimit(x.selectAndPack(ctx, from))
	}
	if err == nil {
		return x, nil
	}
	x.Close()
	if syserr.IsDiskFull(err) { // another attempt would cost a whole build, and most likely end in the same way
		return nil, NoRoomForArtifacts(err)
	}
	if ctx.Err() != nil || isMachineFault(err) {
		return nil, fmt.Errorf("pack the artifacts: %w", err)
	}
	return nil, newFailure("the artifacts were not stored: %v", err)
}

// NoRoomForArtifacts returns the failure of a job whose artifacts have filled the worker's disk.
func NoRoomForArtifacts(cause error) error {
	return newFailure("the artifacts were not stored: the worker's disk has no room for a copy of them (%v); select fewer files, or use a worker with more free space", cause)
}

func (x *Artifacts) selectAndPack(ctx context.Context, from Tree) error {
	var parts []selected
	patterns := x.attempt.grant.Spec.GetArtifacts()
	unusedExclusions := slices.DeleteFunc(slices.Clone(patterns), func(text string) bool { return !parsePattern(text).excludes })
	for _, group := range groupPatterns(patterns, from) {
		root, err := openRoot(from.Root, group.dir)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotDirectory) {
			x.addNote("the working directory is gone (%v)", err)
			x.noteLeftOut(nil, group, &bundle.Selection{Unmatched: slices.Sorted(maps.Keys(group.asGiven))})
			continue
		}
		if err != nil {
			return err
		}
		defer root.Close()
		selection, err := bundle.Match(root, group.patterns, x.attempt.limits())
		if err != nil {
			return err
		}
		x.noteLeftOut(root, group, selection)
		unusedExclusions = slices.DeleteFunc(unusedExclusions, func(text string) bool {
			pattern, applies := group.exclusions[text]
			return applies && !slices.Contains(selection.UnusedExclusions, pattern)
		})
		if from.Foreign != nil {
			x.Notes = append(x.Notes, x.attempt.removeForeign(from, root, selection, from.Foreign.HasFailed || len(x.Missing) > 0)...)
		}
		if selection.Files() > 0 {
			parts = append(parts, selected{root: root, Selection: selection})
		}
	}
	if len(parts) == 0 {
		return x.packResult(ctx, selected{Selection: &bundle.Selection{}})
	}
	for _, text := range unusedExclusions {
		x.addNote("--artifact %q matched nothing%s", text, bundle.AdviseDepth(text))
	}
	if len(parts) > 1 {
		return x.packTogether(ctx, parts)
	}
	x.noteDeadLinks(parts[0].Selection)
	return x.packResult(ctx, parts[0])
}

// packResult packs all that is stored for the job, if there is anything.
func (x *Artifacts) packResult(ctx context.Context, s selected) error {
	switch {
	case x.attempt.hasChanges():
		return x.packWithChanges(ctx, s)
	case s.Files() == 0:
		return nil
	}
	return x.packSelection(ctx, s)
}

func (x *Artifacts) packSelection(ctx context.Context, s selected) (err error) {
	x.Close()
	x.files = int64(len(slices.DeleteFunc(slices.Clone(s.Entries), func(e bundle.Entry) bool { return e.Type == bundle.Dir })))
	x.file, x.packed, err = x.attempt.manager.packToScratch(ctx, s)
	return err
}

// packTogether packs files from several directories, by way of a copy in one.
func (x *Artifacts) packTogether(ctx context.Context, parts []selected) error {
	if err := checkNamesDiffer(parts); err != nil {
		return err
	}
	store := x.attempt.manager.store
	dir, err := store.MakeScratchDir()
	if err != nil {
		return err
	}
	defer store.DiscardDir(dir)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, part := range parts {
		if err := x.packSelection(ctx, part); err != nil {
			return err
		}
		reader, err := bundle.NewReader(x.packed.Manifest, x.packed.ReadPiece)
		if err == nil {
			_, err = reader.Unpack(ctx, root, bundle.UnpackOptions{KeepOutsideLinks: true})
		}
		if err != nil {
			return err
		}
	}
	all, err := bundle.Match(root, []string{".", "**/.git"}, x.attempt.limits()) // unlike All, it accepts unreadable directories
	if err != nil {
		return err
	}
	x.noteDeadLinks(all)
	return x.packResult(ctx, selected{root: root, Selection: all})
}

// checkNamesDiffer refuses files that would replace each other.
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

// packToScratch packs a selection into a file without a name, which the caller closes.
func (m *Manager) packToScratch(ctx context.Context, s selected) (*os.File, *bundle.Packed, error) {
	file, err := m.store.MakeScratchFile()
	if err != nil {
		return nil, nil, err
	}
	packed, err := bundle.Pack(ctx, s.root, s.Selection, file, bundle.PackOptions{CheckFile: newFileCheck(s.root), Open: s.open})
	if err != nil {
		return nil, nil, errors.Join(err, file.Close())
	}
	return file, packed, nil
}

// Upload returns once the artifacts are durable. It waits for the cluster as long as ctx lasts, but returns
// an *outage.Error if the cluster's store for files stays broken. A *jobfault.Failure
// is a refusal, such as a limit.
func (x *Artifacts) Upload(ctx context.Context, log io.Writer) error {
	if x.file == nil {
		if len(x.attempt.grant.Spec.GetArtifacts()) > 0 {
			writeLine(log, "No artifacts were stored")
		}
		return nil
	}
	defer phase.Begin(ctx, phase.Uploading)()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	wait := &storeWait{giveUp: giveUp, since: time.Now()}
	defer wait.stop()
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	for faults, hasTold := 0, false; ; {
		record, err := x.attempt.uploadBundle(ctx, &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_ARTIFACTS}, x.packed, wait.noteProgress)
		wait.noteTry(err)
		switch why := client.Reason(err); {
		case err == nil:
			x.Bundle = record.GetId()
			writeLine(log, "Stored the artifacts: %s", describeSize(x.files, x.packed.Manifest.GetBytes()))
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case why == reason.Full || why == reason.Invalid:
			if rest, ok := strings.CutPrefix(client.Message(err), "store "); ok {
				return newFailure("could not store %s", rest)
			}
			return newFailure("the artifacts were not stored: %s", client.Message(err))
		case !isOutage(err):
			faults++
			if faults == maxUploadFaults || client.Refused(err) && why != reason.Expired {
				return fmt.Errorf("store the artifacts: %s", client.Message(err))
			}
		case !hasTold:
			hasTold = true
			writeLine(log, "Waiting for the cluster to store the artifacts: %s", client.Message(err))
		}
		if err := retry.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
	}
}

func (a *Attempt) uploadBundle(ctx context.Context, req *pb.BeginUploadRequest, packed *bundle.Packed, progress func(sent, total int64)) (record *pb.Bundle, err error) {
	req.Proof = a.grant.Proof
	err = a.manager.withCluster(electionTimeout, func(cluster Cluster) (err error) {
		if record, err = cluster.UploadBundle(ctx, req, packed, progress); err == nil {
			countBytes(a.manager.metrics.uploaded, record)
		}
		return err
	})
	return record, err
}

// newFileCheck keeps a worker that is root from packing a file that the job could not read. On macOS and
// the BSDs, a job can make a hard link to any file. Linux forbids that, and its containers have files of
// several users.
func newFileCheck(root *os.Root) func(fs.FileInfo) error {
	if runtime.GOOS == "linux" || os.Geteuid() != 0 {
		return nil
	}
	return refuseOtherOwners(root)
}

// refuseOtherOwners refuses files of root, and of any other user than the directory's.
func refuseOtherOwners(root *os.Root) func(fs.FileInfo) error {
	dir, err := root.Stat(".")
	return func(file fs.FileInfo) error {
		if err != nil {
			return err
		}
		want, _, _ := fsutil.OwnerOf(dir)
		if got, _, _ := fsutil.OwnerOf(file); got != want || got == 0 {
			return errors.New("it belongs to another user than the job's: copy it, instead of linking it")
		}
		return nil
	}
}
