package backups

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/scheduler/backup"
)

// A node without room on its disk stops taking part in commits. So on a node's disk, the agent leaves
// as much free as its snapshots take, and at least nodeReserve.

const nodeReserve = 256 << 20

// ReadNodeSpace returns the free space at dir, and whether dir is on the disk of a node that set-up has made.
func ReadNodeSpace(dir string) (free int64, isNodeDisk bool) {
	disk, err := fsutil.StatDisk(dir)
	if err != nil || disk.Size == 0 { // writing reports what is wrong
		return 0, false
	}
	// Subvolumes share their space and have one size, but not one device.
	node, err := fsutil.StatDisk(backup.NodeDir)
	return disk.Free, err == nil && (dir == backup.NodeDir || node.Size == disk.Size)
}

// makeRoom removes the first of the older snapshots, but never the last, until the node's disk can take
// one of this size. With size 0, it expects one like the last.
func (a *Agent) makeRoom(ctx context.Context, older []string, size int64) error {
	dir, isDir := a.Store.(Dir)
	if !isDir {
		return nil
	}
	free, isNodeDisk := a.ReadNodeSpace(string(dir))
	if !isNodeDisk {
		return nil
	}
	files, used := dir.statFiles(older)
	if size == 0 && len(files) > 0 {
		size = files[len(files)-1].Size()
	}
	for ; len(files) > 1 && free-size < used+size; files = files[1:] {
		if err := a.removeFile(ctx, files[0].Name()); err != nil {
			return err
		}
		a.Log.Warn("removed a snapshot early, to leave the node room on its disk", "snapshot", dir.Location(files[0].Name()))
		free, used = free+files[0].Size(), used-files[0].Size()
	}
	if free-size < max(used+size, nodeReserve) {
		return explainLackOfRoom(string(dir), free)
	}
	return nil
}

// makeRoomWithoutCluster is for a cluster that does not tell its id, perhaps because its disks are full.
// The newest snapshot tells it instead.
func (a *Agent) makeRoomWithoutCluster(ctx context.Context, slot time.Time) error {
	dir, isDir := a.Store.(Dir)
	if !isDir {
		return nil
	}
	files, _ := dir.List(ctx) // the cluster's error comes first
	snapshots := findNewestSeries(files)
	older, _ := snapshots.splitAt(files, snapshots.fileName(slot.Add(a.Interval)))
	return a.makeRoom(ctx, older, 0)
}

// findNewestSeries returns that of the latest snapshot among the files.
func findNewestSeries(files []string) (newest series) {
	var latest string
	for _, file := range files {
		prefix := file[:strings.LastIndex(file, "-")+1]
		slot := file[len(prefix):]
		if strings.HasPrefix(prefix, "weir-") && series(prefix).includesFile(file) && slot > latest {
			newest, latest = series(prefix), slot
		}
	}
	return cmp.Or(newest, seriesOf(""))
}

// statFiles describes those of the files that still exist, and adds up their sizes.
func (d Dir) statFiles(names []string) (files []os.FileInfo, bytes int64) {
	for _, name := range names {
		if file, err := os.Stat(d.Location(name)); err == nil {
			files, bytes = append(files, file), bytes+file.Size()
		}
	}
	return files, bytes
}

func explainLackOfRoom(dir string, free int64) error {
	return fmt.Errorf("the disk of %s has only %v left, which the node needs: make room there", dir, bytesize.Size(free&^(1<<20-1)))
}

// sparingWriter writes to a file in dir, unless that would take the last room of a node's disk.
type sparingWriter struct {
	to            io.Writer
	dir           string
	readNodeSpace func(dir string) (free int64, isNodeDisk bool)
}

func (w sparingWriter) Write(p []byte) (int, error) {
	free, isNodeDisk := w.readNodeSpace(w.dir)
	if isNodeDisk && free-int64(len(p)) < nodeReserve {
		return 0, explainLackOfRoom(w.dir, free)
	}
	return w.to.Write(p)
}
