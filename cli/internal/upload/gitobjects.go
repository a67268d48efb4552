package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/gitcmd"
)

const (
	packDir = "objects/pack"
	// maxPacks is the number of packs at which an export's small packs are rebuilt, without the
	// objects that are no longer needed.
	maxPacks     = 32
	filesPerPack = 3 // the .pack, .idx and .promisor files
)

// listHistoryObjects returns the ids of the objects that make up a history. isPartial means that older files are left out.
func (x *export) listHistoryObjects(ctx context.Context, h *history) (ids []string, isPartial bool, err error) {
	var current, files, allFiles, names, branchNames, tags []string
	var lists errgroup.Group
	startListing := func(ids *[]string, from []string, options ...string) {
		lists.Go(func() (err error) {
			*ids, err = x.listObjects(ctx, from, options...)
			return err
		})
	}
	startListing(&current, append(strings.Fields(x.refs.head+" "+h.pinned), h.added.notes...), "--no-walk")
	startListing(&files, h.snapshots, "--no-walk")
	startListing(&names, strings.Fields(x.refs.head), "--filter=blob:none", fmt.Sprint("--max-count=", maxCommitsWithNames))
	startListing(&branchNames, h.added.branches, "--no-walk", "--filter=blob:none")
	startListing(&tags, append(h.listTagObjects(), h.added.objects...), "--no-walk", "--filter=tree:0") // a tag may point to another tag
	isWhole := x.isShort(h.commits)
	if isWhole {
		startListing(&allFiles, h.commits, "--no-walk")
	}
	if err := lists.Wait(); err != nil {
		return nil, false, err
	}
	ids = slices.Concat(h.commits, files)
	if isWhole {
		if ids, isWhole, err = x.addIfSmall(ctx, ids, allFiles); err != nil {
			return nil, false, err
		}
	}
	ids = slices.Concat(ids, h.added.commits, current, tags, names, branchNames)
	withFiles := slices.Concat(h.commits, h.snapshots)
	if isWhole && len(h.added.objects) > 0 {
		if ids, isWhole, err = x.addFilesOfAdditions(ctx, ids, h.added); err != nil {
			return nil, false, err
		}
	}
	if isWhole {
		withFiles = append(withFiles, h.added.commits...)
	}
	withdrawn, err := x.listWithdrawnFiles(ctx, h, withFiles, files)
	for _, id := range current {
		delete(withdrawn, id)
	}
	x.explainWithdrawnFiles(ids, withdrawn)
	sent := slices.DeleteFunc(ids, func(id string) bool { return withdrawn[id] != "" || isMissingObject(id) })
	return sent, !isWhole || len(sent) < len(ids), err
}

// listObjects returns the ids of the objects that git rev-list reaches. In a partial clone it fetches
// nothing; see isMissingObject.
func (x *export) listObjects(ctx context.Context, from []string, options ...string) ([]string, error) {
	if len(from) == 0 {
		return nil, nil
	}
	args := []string{"rev-list", "--objects", "--no-object-names", "--ignore-missing", "--missing=print"}
	out, err := x.runGit(ctx, from, slices.Concat(args, options, []string{"--stdin"})...)
	return strings.Fields(out), err
}

// isMissingObject reports whether the repository lacks an object that listObjects has returned.
func isMissingObject(id string) bool { return id[0] == '?' }

// isShort reports whether commits are so few that all their files may be sent.
func (x *export) isShort(commits []string) bool {
	return x.scope.AllFiles || len(commits) <= maxCommitsWithFiles
}

// addIfSmall adds older objects to ids, if they are complete and within maxOlderBytes.
func (x *export) addIfSmall(ctx context.Context, ids, older []string) (_ []string, isAdded bool, err error) {
	if x.scope.AllFiles {
		return append(ids, older...), true, nil
	}
	if slices.ContainsFunc(older, isMissingObject) {
		return ids, false, nil
	}
	older = subtractIDs(older, ids)
	size, err := x.measureObjects(ctx, older)
	if err != nil || size > maxOlderBytes {
		return ids, false, err
	}
	return append(ids, older...), true, nil
}

// addFilesOfAdditions is addIfSmall for all files of the added commits.
func (x *export) addFilesOfAdditions(ctx context.Context, ids []string, added additions) (_ []string, isAdded bool, err error) {
	if x.scope.omitsAddedFiles || !x.isShort(added.commits) {
		return ids, false, nil
	}
	files, err := x.listObjects(ctx, slices.Concat(added.commits, added.objects), "--no-walk")
	if err != nil {
		return nil, false, err
	}
	return x.addIfSmall(ctx, ids, files)
}

// subtractIDs removes others from ids, in place.
func subtractIDs(ids, others []string) []string {
	isOther := make(map[string]bool, len(others))
	for _, id := range others {
		isOther[id] = true
	}
	return slices.DeleteFunc(ids, func(id string) bool { return isOther[id] })
}

// measureObjects returns the space that some objects take in the user's repository.
func (x *export) measureObjects(ctx context.Context, ids []string) (total int64, err error) {
	if len(ids) == 0 {
		return 0, nil
	}
	out, err := x.runGit(ctx, ids, "cat-file", "--buffer", "--batch-check=%(objectsize:disk)")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(out) {
		size, err := strconv.ParseInt(strings.TrimSpace(line), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("git cat-file in %s has answered %q", x.from, line)
		}
		total += size
	}
	return total, nil
}

// listIndexObjects returns the ids of the files in the index.
func listIndexObjects(index []string) (ids []string) {
	for _, entry := range index {
		// Skip submodules, and files outside a sparse checkout (status S).
		if fields := strings.SplitN(entry, " ", 4); !strings.EqualFold(fields[0], "S") && fields[1] != submoduleMode {
			ids = append(ids, fields[2])
		}
	}
	return ids
}

// addObjects adds one pack to the export, with those objects in needed that the export lacks.
func (x *export) addObjects(ctx context.Context, needed []string) error {
	// List all objects instead of asking for the needed ones: git would try to fetch an object that
	// is missing.
	out, err := x.runGit(ctx, nil, "--git-dir="+x.to, "cat-file", "--buffer", "--batch-all-objects", "--unordered", "--batch-check=%(objectname)")
	if err != nil {
		return err
	}
	missing := subtractIDs(needed, strings.Fields(out))
	if len(missing) == 0 {
		return nil
	}
	// Keep the order, in which a changed file keeps its place. git skips repeated ids.
	return x.copyObjects(ctx, missing)
}

// copyObjects copies objects from the user's repository into a new pack in the export. It uses a
// pipe, so that git writes nothing into the user's repository.
func (x *export) copyObjects(ctx context.Context, ids []string) error {
	var name, writersMessage, readersMessage strings.Builder
	write := gitcmd.New(ctx, x.from, "--no-replace-objects", "pack-objects", "--quiet", "--stdout", "--window=0")
	if !x.scope.AllRefs { // Offsets are shorter, but they shift. The packs of two CI runners would then share few chunks.
		write.Args = append(write.Args, "--delta-base-offset")
	}
	write.Stdin, write.Stderr = strings.NewReader(strings.Join(ids, "\n")+"\n"), &writersMessage
	read := gitcmd.New(ctx, x.from, "-c", "pack.writeReverseIndex=false", "--git-dir="+x.to, "index-pack", "--stdin")
	read.Stdout, read.Stderr = &name, &readersMessage
	if err := runPipeline(write, read); err != nil {
		message := writersMessage.String() + readersMessage.String()
		return fmt.Errorf("copy git's objects: %w: %s", err, strings.TrimSpace(message))
	}
	// Mark the pack as a promisor pack. git tolerates a missing object only if such a pack refers
	// to it.
	id := strings.TrimSpace(strings.TrimPrefix(name.String(), "pack"))
	return os.WriteFile(filepath.Join(x.to, packDir, "pack-"+id+".promisor"), nil, 0o600)
}

// runPipeline runs two commands at once, and passes the output of the first to the second.
func runPipeline(first, second *exec.Cmd) error {
	pipe, err := first.StdoutPipe()
	if err != nil {
		return err
	}
	if err := first.Start(); err != nil {
		return err
	}
	second.Stdin = pipe
	err = second.Run()
	pipe.Close() // ends the first command, if the second has stopped reading
	return cmp.Or(err, first.Wait())
}

func (x *export) hasTooManyPacks() bool {
	entries, _ := os.ReadDir(filepath.Join(x.to, packDir)) // a new export has no pack directory
	return len(entries) >= filesPerPack*maxPacks
}

// removeOldPacks removes all of the export's packs except the largest. It removes the largest too
// if the others together are over twice its size.
func (x *export) removeOldPacks() error {
	dir := filepath.Join(x.to, packDir)
	entries, err := os.ReadDir(dir)
	var keep string
	var largest, total int64
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			total += info.Size()
			if info.Size() > largest {
				keep, largest = strings.TrimSuffix(e.Name(), path.Ext(e.Name())), info.Size()
			}
		}
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), keep) || total > 3*largest {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
