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
		if stat, err := disk.Stat(e.Name); err == nil && stat.Changed < pk.StartInWorkspace {
			list = append(append(list, e.Name...), 0)
		}
	}
	return list
}

// addEarlierList adds the result of listEarlier to a selection, unless it is empty.
func addEarlierList(s *bundle.Selection, list []byte) {
	if len(list) == 0 {
		return
	}
	s.Entries = slices.DeleteFunc(s.Entries, func(e bundle.Entry) bool {
		return e.Name == layers.ChangesDir || tree.IsWithin(e.Name, layers.EarlierList)
	})
	s.Entries = append(s.Entries, bundle.Entry{Name: layers.ChangesDir, Type: bundle.Dir, Mode: 0o755})
	slices.SortFunc(s.Entries, func(a, b bundle.Entry) int { return tree.CompareNames(a.Name, b.Name) })
	s.AddFile(layers.EarlierList, list)
}
