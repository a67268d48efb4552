package dirsync

import "github.com/weirbuild/weir/internal/tree"

// upgradeRecord converts the records of earlier releases. Up to 0.13.0, they name only their last commands. In 0.4.0, every directory has a stamp, and a flag
// says whether all its entries are listed. Now the presence of the stamp says that (see tree.Scan).
func upgradeRecord(r *Record) {
	if len(r.Commands) == 0 {
		r.noteCommand(max(r.Command, r.LatestCommand))
		r.LatestCommand = 0
	}
	if r.Version > 0 {
		return
	}
	for i := range r.files {
		if f := &r.files[i]; f.Type == tree.Directory {
			f.Stamp = 0
			f.Flags = 0
		}
	}
}
