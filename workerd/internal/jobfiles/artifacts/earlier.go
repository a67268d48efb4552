package artifacts

import (
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// listEarlier returns the content of layers.EarlierList for the selected artifacts. It is empty if
// the job has written them all, or has no workspace.
func (pk *packer) listEarlier(s selected) (list []byte) {
	if pk.StartInWorkspace == 0 || s.root == nil {
		return nil
	}
	disk := tree.NewCursor(s.root)
	defer disk.Close()
	for _, e := range s.Entries {
		if e.Type == bundle.Dir { // a directory is often older than the files that the job writes in it
			continue
		}
		if pk.isEarlier(disk, e.Name) {
			list = append(append(list, e.Name...), 0)
		}
	}
	return list
}

// isEarlier reports whether a file was last changed before the job began in its workspace.
func (pk *packer) isEarlier(disk *tree.Cursor, name string) bool {
	stat, err := disk.Stat(name)
	return err == nil && stat.Changed < pk.StartInWorkspace
}

// addList adds a file in layers.ChangesDir to a selection, unless it is empty.
func addList(s *bundle.Selection, name string, list []byte) {
	if len(list) == 0 {
		return
	}
	s.Entries = slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool {
		return e.Name == layers.ChangesDir || tree.IsWithin(e.Name, name)
	})
	s.Entries = append(s.Entries, bundle.Entry{Name: layers.ChangesDir, Type: bundle.Dir, Mode: 0o755})
	slices.SortFunc(s.Entries, func(a, b bundle.Entry) int { return tree.CompareNames(a.Name, b.Name) })
	s.AddFile(name, list)
}
