package workspace

import "github.com/weirbuild/weir/internal/tree"

// upgradeRecord converts a record of 0.4.0, in which every directory has a stamp, and a flag says what
// tree.Scan says with the stamp.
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
