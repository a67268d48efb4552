package snapshotagent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/scheduler/backup"
)

// nodeReserve is the least space that the agent leaves free on a node's disk, because a node with a
// full disk stops taking part in commits. If the snapshots take more space than this, the agent
// leaves as much free as they take.

const nodeReserve = 256 << 20

// ReadNodeSpace returns the free space at dir, and whether dir shares its disk with a node that
// weir setup has installed.
func ReadNodeSpace(dir string) (free int64, isNodeDisk bool) {
	disk, err := osfile.StatDisk(dir)
	if err != nil || disk.Size == 0 { // a later write will report the problem
		return 0, false
	}
	// Compare sizes, not devices: subvolumes share their space and report the same size, but have
	// different device numbers.
	node, err := osfile.StatDisk(backup.NodeDir)
	return disk.Free, err == nil && (dir == backup.NodeDir || node.Size == disk.Size)
}

// makeRoom removes snapshots in older, oldest first, until the node's disk has room for a new
// snapshot of the given size. It never removes the newest. If size is 0, it assumes the size of the
// newest snapshot.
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
		free += files[0].Size()
		used -= files[0].Size()
	}
	if free-size < max(used+size, nodeReserve) {
		return explainLackOfRoom(string(dir), free)
	}
	return nil
}

// makeRoomWithoutCluster calls makeRoom when the cluster does not answer with its id, perhaps
// because its disks are full. It takes the id from the newest snapshot's name instead.
func (a *Agent) makeRoomWithoutCluster(ctx context.Context, slot time.Time) error {
	dir, isDir := a.Store.(Dir)
	if !isDir {
		return nil
	}
	files, _ := dir.List(ctx) // the caller already has the cluster's error to report
	snapshots := findNewestSeries(files)
	older, _ := snapshots.splitAt(files, snapshots.fileName(slot.Add(a.Interval)))
	return a.makeRoom(ctx, older, 0)
}

// findNewestSeries returns the series to which the latest snapshot among the files belongs.
func findNewestSeries(files []string) (newest series) {
	var latest string
	for _, file := range files {
		prefix := file[:strings.LastIndex(file, "-")+1]
		slot := file[len(prefix):]
		if strings.HasPrefix(prefix, "weir-") && series(prefix).includesFile(file) && slot > latest {
			newest = series(prefix)
			latest = slot
		}
	}
	return cmp.Or(newest, seriesOf(""))
}

// statFiles describes those of the files that still exist, and adds up their sizes.
func (d Dir) statFiles(names []string) (files []os.FileInfo, bytes int64) {
	for _, name := range names {
		if file, err := os.Stat(d.Location(name)); err == nil {
			files = append(files, file)
			bytes += file.Size()
		}
	}
	return files, bytes
}

func explainLackOfRoom(dir string, free int64) error {
	return fmt.Errorf("the disk of %s has only %v left, which the node needs: make room there", dir, bytesize.Size(free&^(1<<20-1)))
}

// reserveCheckingWriter writes to a file in dir. It refuses a write that would leave less than nodeReserve
// free on a node's disk.
type reserveCheckingWriter struct {
	to            io.Writer
	dir           string
	readNodeSpace func(dir string) (free int64, isNodeDisk bool)
}

func (w reserveCheckingWriter) Write(p []byte) (int, error) {
	free, isNodeDisk := w.readNodeSpace(w.dir)
	if isNodeDisk && free-int64(len(p)) < nodeReserve {
		return 0, explainLackOfRoom(w.dir, free)
	}
	return w.to.Write(p)
}
