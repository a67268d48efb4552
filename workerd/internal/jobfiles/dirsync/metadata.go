package dirsync

import (
	"fmt"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// describeTimes adds to list what the client needs to give the user's files the order of times that
// the job has left (rule 3). It lists the files that the job has only touched. It also chooses
// times for the files that the job left with an old time, as mv, chmod and tar do, and for those
// that it wrote before an edit.
func (t *Tracker) describeTimes(files []tree.File, list *pb.WorkspaceChanges) {
	var oldFiles, newFiles []*tree.File
	for before, f := range tree.Pair(t.files, files) {
		if f == nil || f.Type != tree.Regular {
			continue
		}
		isWritten := f.Flags&byLastCommand != 0
		hasNewTime := before != nil && before.OnDisk.Modified != f.OnDisk.Modified
		isTouched := !isWritten && hasNewTime && isComparedByMake(f)
		if isTouched {
			f.Flags = f.Flags&^hasOldTime | touchedByLastCommand
			list.Touched = append(list.Touched, &pb.FileTime{Name: []byte(f.Name), TimeNs: f.OnDisk.Modified})
		}
		if (isWritten || isTouched) && f.OnDisk.Modified < t.startedAt {
			f.Flags |= hasOldTime
			oldFiles = append(oldFiles, f)
		} else if isWritten || isTouched {
			newFiles = append(newFiles, f)
		}
	}
	list.BeforeEdits = t.dateFilesBeforeEdits(newFiles)
	if len(oldFiles) > 0 {
		list.OldFiles = t.dateOldFiles(oldFiles)
	}
}

// dateOldFiles chooses the user's times for files that the job left with an old time. A file with
// the same time on the worker as a source gets the user's time of that source. Another file gets a
// time that keeps its order among the sources. Files that are newer than all sources are left out.
func (t *Tracker) dateOldFiles(oldFiles []*tree.File) (dated []*pb.FileTime) {
	sourceAt := map[int64]*tree.File{}
	var marks []filetimes.Mark
	for i := range t.files {
		source := &t.files[i]
		if isComparedByMake(source) {
			sourceAt[source.OnDisk.Modified] = source
			marks = append(marks, filetimes.Mark{Order: source.OnDisk.Modified, Time: source.Time})
		}
	}
	var orders []int64
	for _, f := range oldFiles {
		if sourceAt[f.OnDisk.Modified] == nil {
			orders = append(orders, f.OnDisk.Modified)
		}
	}
	places := filetimes.FindPlaces(marks, orders)
	for _, f := range oldFiles {
		source := sourceAt[f.OnDisk.Modified]
		place, hasPlace := places[f.OnDisk.Modified]
		switch {
		case source != nil:
			f.Time = source.Time
			f.Flags = f.Flags&^hasOldTime | source.Flags&hasOldTime
		case hasPlace:
			f.Time = place
		default:
			continue
		}
		dated = append(dated, &pb.FileTime{Name: []byte(f.Name), TimeNs: f.Time})
	}
	return dated
}

// notePermissions tells the user if a job has changed who may read or write a source.
func (c *Changes) notePermissions(before, after []tree.File) {
	// Ignore the group's and others' write bits, which depend on the umask of the program that
	// replaces a file.
	const watchedBits = 0o644
	var names []string
	for old, f := range tree.Pair(before, after) {
		keepsType := old != nil && f != nil && old.Type == f.Type
		isComparable := keepsType && f.Type != tree.Symlink
		if isComparable && (old.OnDisk.Mode^f.OnDisk.Mode)&watchedBits != 0 && !tree.IsInGit(f.Name) {
			names = append(names, f.Name)
		}
	}
	if len(names) > 0 {
		const note = "the command has changed the permissions of %s; only a file's executable bit comes back"
		c.Notes = append(c.Notes, fmt.Sprintf(note, describeNames(names[0], len(names))))
	}
}
