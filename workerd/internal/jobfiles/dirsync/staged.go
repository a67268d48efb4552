package dirsync

import (
	"fmt"
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/gitindex"
)

// listStaged returns the entries in which git's indexes differ from those that were sent.
func (t *Tracker) listStaged(root *os.Root) (staged []*pb.StagedFile, err error) {
	disk := tree.NewCursor(root)
	defer disk.Close()
	for _, prefix := range listRepositories(t.files) {
		if stat, err := disk.Stat(prefix + ".git/index"); err != nil || stat.Changed < t.startedAt {
			continue // the job has removed the repository, or has left its index alone
		}
		entries, err := t.compareIndex(root, prefix)
		if err != nil {
			return nil, fmt.Errorf("read %s.git/index: %w", prefix, err)
		}
		for _, e := range entries {
			if e.IsInConflict() {
				return nil, fmt.Errorf("git has an unresolved conflict in %q", prefix+e.Name)
			}
			staged = append(staged, &pb.StagedFile{Name: []byte(prefix + e.Name), Mode: e.Mode(), Id: e.ID, IsOnlyAnnounced: e.IsOnlyAnnounced()})
		}
	}
	return staged, nil
}

func (t *Tracker) compareIndex(root *os.Root, prefix string) ([]gitindex.Entry, error) {
	sent, err := readSentIndex(t.files, prefix, preferTexts(t.gitSettings, readFromDisk(root)))
	if err != nil {
		return nil, err
	}
	data, err := tree.ReadFile(root, prefix+".git/index", maxIndexBytes)
	if err != nil {
		return nil, err
	}
	now, err := gitindex.Parse(data)
	if err != nil {
		return nil, err
	}
	return now.ListStaged(sent), nil
}

// addTracked makes the view count staged files as tracked.
func (v *gitView) addTracked(staged []*pb.StagedFile) {
	if len(staged) == 0 {
		return
	}
	v.tracked = listTracked(v.files, v.read)
	for _, f := range staged {
		v.tracked = append(v.tracked, string(f.Name))
	}
	slices.Sort(v.tracked)
}
