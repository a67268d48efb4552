package dirsync

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
)

// head is what a repository has checked out.
type head struct{ branch, commit string }

// readHead returns the branch and commit that a repository has checked out. What it cannot read is
// left empty, like the commit of a new branch.
func readHead(read readFunc, prefix string) head {
	text, _ := read(prefix + ".git/HEAD")
	branch, isBranch := strings.CutPrefix(strings.TrimSpace(string(text)), "ref: ")
	if !isBranch {
		return head{commit: branch}
	}
	if commit, err := read(prefix + ".git/" + branch); err == nil {
		return head{branch, strings.TrimSpace(string(commit))}
	}
	packed, _ := read(prefix + ".git/packed-refs") // git gc moves refs there
	for line := range strings.Lines(string(packed)) {
		if commit, isListed := strings.CutSuffix(line, " "+branch+"\n"); isListed {
			return head{branch, commit}
		}
	}
	return head{branch: branch}
}

// isKeptAsSent reports whether name is one of the small files in .git whose uploaded content is
// kept in Update.gitSettings.
func isKeptAsSent(name string) bool {
	isRef := strings.HasSuffix(name, ".git/HEAD") || strings.Contains(name, ".git/refs/") || strings.HasSuffix(name, ".git/packed-refs")
	return tree.IsInGit(name) && (isRef || isGitSetting(name))
}

func (u *Update) readAsSent(name string) ([]byte, error) { return u.gitSettings[name], nil }

// listMovedHeads returns the prefixes of the repositories in which the job has made a commit or checked one out.
func (u *Update) listMovedHeads(root *os.Root) []string {
	return slices.DeleteFunc(listRepositories(u.files), func(prefix string) bool {
		return readHead(readFromDisk(root), prefix) == readHead(u.readAsSent, prefix)
	})
}

// isStash reports whether a name belongs to the stash of an uploaded repository.
func (u *Update) isStash(name string) bool {
	gitDir, isRef := strings.CutSuffix(name, "refs/stash")
	return isRef && u.Has(strings.TrimSuffix(gitDir, "logs/")+"HEAD")
}

// hasStash reports whether the job has a stash. The user's stashes are never uploaded.
func (u *Update) hasStash(disk *tree.Cursor) bool {
	return slices.ContainsFunc(listRepositories(u.files), func(prefix string) bool {
		_, err := disk.Stat(prefix + ".git/logs/refs/stash") // git gc packs the ref, but leaves its log
		return err == nil
	})
}

// StampHeads returns a token that changes whenever git moves HEAD or the stash in a repository,
// even if git moves it back. git logs each move of HEAD, and locks the stash in the directory refs.
func (u *Update) StampHeads(root *os.Root) string {
	disk := tree.NewCursor(root)
	defer disk.Close()
	var stamps []uint64
	for _, prefix := range listRepositories(u.files) {
		for _, name := range []string{".git/logs/HEAD", ".git/refs"} {
			stat, _ := disk.Stat(prefix + name) // a missing file has a stamp of its own
			stamps = append(stamps, stat.Stamp())
		}
	}
	return fmt.Sprint(stamps)
}
