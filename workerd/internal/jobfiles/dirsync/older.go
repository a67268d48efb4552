package dirsync

import "github.com/weirbuild/weir/internal/tree"

// upgradeRecord converts a record of release 0.4.0. There, every directory has a stamp, and a flag
// says whether all its entries are listed. Now the presence of the stamp says that (see tree.Scan).
func upgradeRecord(r *Record) {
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
