package writeback

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// What a CI step has staged is staged on the runner too. No object comes back from the job's .git, so git makes each
// from the file in the working tree. That must give the id that the job's index has.

const submoduleMode = 0o160000

// StageFiles gives git's index the entries that a CI step has changed in its own. Call it once all of the step's files
// are in the working tree. It returns the names that it has left alone, because the step has staged other content than
// the file has.
func (b *Baseline) StageFiles(ctx context.Context, applied *Applied) (differing []string, err error) {
	byRepository := map[*gitexport.Repository][]*pb.StagedFile{}
	for _, f := range applied.toStage {
		r := gitexport.FindRepository(b.Repositories(), string(f.Name))
		if r == nil || !bundle.IsSafeName(string(f.Name)) {
			return nil, fmt.Errorf("stage %q: it is in no repository, or in .git", f.Name)
		}
		byRepository[r] = append(byRepository[r], f)
	}
	for r, files := range byRepository {
		names, err := stageInRepository(ctx, r, files)
		if err != nil {
			return nil, err
		}
		differing = append(differing, names...)
	}
	slices.Sort(differing)
	return differing, nil
}

func stageInRepository(ctx context.Context, r *gitexport.Repository, files []*pb.StagedFile) (differing []string, err error) {
	var removed, announced, withContent, entries []string
	nameOf := func(f *pb.StagedFile) string { return string(f.Name[len(r.Prefix):]) }
	for _, f := range files {
		if f.Mode != 0 && f.Mode != submoduleMode && !f.IsOnlyAnnounced {
			withContent = append(withContent, nameOf(f))
		}
	}
	ids, err := storeObjects(ctx, r.Dir, withContent)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		switch name, id := nameOf(f), fmt.Sprintf("%x", f.Id); {
		case f.Mode == 0:
			removed = append(removed, name)
		case f.IsOnlyAnnounced:
			removed = append(removed, name) // git add -N would keep an existing entry
			announced = append(announced, name)
		case f.Mode == submoduleMode, ids[name] == id, isCommitted(ctx, r.Dir, name, id):
			entries = append(entries, fmt.Sprintf("%o %s\t%s", f.Mode, id, name))
		default:
			differing = append(differing, string(f.Name))
		}
	}
	return differing, updateIndex(ctx, r.Dir, removed, entries, announced)
}

// storeObjects makes git's objects of those files that exist, and returns their ids by name. It uses an index of its own.
func storeObjects(ctx context.Context, dir string, names []string) (map[string]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	scratch, err := os.MkdirTemp("", "weir-index-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // a leftover only takes a little room
	env := []string{"GIT_INDEX_FILE=" + filepath.Join(scratch, "index")}
	if _, err := gitcmd.RunWithEnv(ctx, dir, env, names, "update-index", "--add", "--remove", "-z", "--stdin"); err != nil {
		return nil, err
	}
	listing, err := gitcmd.RunWithEnv(ctx, dir, env, nil, "ls-files", "--stage", "-z")
	ids := map[string]string{}
	for line := range strings.SplitSeq(listing, "\x00") {
		entry, name, _ := strings.Cut(line, "\t")
		if fields := strings.Fields(entry); len(fields) == 3 { // the mode, the id and the stage
			ids[name] = fields[1]
		}
	}
	return ids, err
}

// isCommitted reports whether HEAD has a name with this id. The step has then unstaged the file, as git stash pop does.
func isCommitted(ctx context.Context, dir, name, id string) bool {
	committed, _ := gitcmd.Run(ctx, dir, nil, "rev-parse", "--quiet", "--verify", "HEAD:"+name) // it fails for a new file
	return strings.TrimSpace(committed) == id
}

// updateIndex removes names from git's index, sets entries, and announces names as git add -N does.
func updateIndex(ctx context.Context, dir string, removed, entries, announced []string) (err error) {
	if len(removed) > 0 {
		_, err = gitcmd.Run(ctx, dir, removed, "update-index", "--force-remove", "-z", "--stdin")
	}
	if err == nil && len(entries) > 0 {
		_, err = gitcmd.Run(ctx, dir, entries, "update-index", "-z", "--index-info")
	}
	const namesInOneCall = 50 // Windows has short command lines
	for names := range slices.Chunk(announced, namesInOneCall) {
		if err == nil {
			_, err = gitcmd.Run(ctx, dir, nil, append([]string{"--literal-pathspecs", "add", "--intent-to-add", "--force", "--"}, names...)...)
		}
	}
	if err == nil && len(entries) > 0 { // Without the files' times, git diff-files would call them modified.
		_, err = gitcmd.Run(ctx, dir, nil, "update-index", "-q", "--unmerged", "--refresh")
	}
	return err
}
