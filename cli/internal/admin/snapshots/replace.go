package snapshots

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// FileTimeLayout formats timestamps in file names.
const FileTimeLayout = "20060102T150405.000Z"

// ProtectFile checks whether file may be overwritten with a new snapshot, whose header is next and
// whose data is read from content. If overwriting would lose data, it returns an error or, with
// force, renames the old file. A snapshot from before a restore or recovery is always renamed,
// because the new state does not continue it.
func ProtectFile(e *cmdenv.Env, file string, next *pb.SnapshotFile, content io.Reader, force bool) error {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return cmdenv.UsageError("write %s: %w", file, err)
	case !info.Mode().IsRegular():
		return cmdenv.UsageError("%s is not a regular file: name one, or - for standard output", file)
	case info.Size() == 0:
		return nil
	}
	why := whyIrreplaceable(file, next)
	if why == "" {
		why = whyNotContinued(file, content)
		if why == "" {
			return nil
		}
	} else if !force {
		return cmdenv.UsageError("nothing was saved: %s (%s) %s; name another file, or use --force to replace it",
			file, ui.Size(info.Size()), why)
	}
	kept := file + ".replaced-" + e.Now().UTC().Format(FileTimeLayout)
	if err := os.Rename(file, kept); err != nil {
		return cmdenv.UsageError("keep the old %s: %w", file, err)
	}
	return e.ReportSuccess(nil, "the old %s %s; it is kept as %s", file, why, kept)
}

// whyIrreplaceable returns why file must not be overwritten, or "" if it is an older snapshot of
// the same cluster. It compares Raft indexes, not times: clocks can be wrong, and --stale saves an
// old state at a new time.
func whyIrreplaceable(file string, next *pb.SnapshotFile) string {
	f, err := os.Open(file)
	if err != nil {
		return fmt.Sprintf("cannot be read (%v)", err)
	}
	defer f.Close()
	old, err := backup.Open(f)
	if err != nil {
		return "is not a snapshot that this weir can read"
	}
	defer old.Close()
	switch h := old.Header; {
	case h.ClusterId != next.ClusterId:
		return fmt.Sprintf("is a snapshot of another cluster, %s, saved at %s", ui.Clean(h.ClusterId), ui.FormatDateTime(h.SavedMs))
	case h.Index > next.Index:
		return fmt.Sprintf("is a newer snapshot: it has index %d, and the state to be saved has %d", h.Index, next.Index)
	}
	return ""
}

// whyNotContinued returns why the snapshot in next does not continue the older snapshot in file, or
// "" if it does. It compares their epochs: every restore and recovery starts a new epoch.
func whyNotContinued(file string, next io.Reader) string {
	f, err := os.Open(file)
	if err != nil {
		return fmt.Sprintf("cannot be read (%v)", err)
	}
	defer f.Close()
	oldEpoch, oldErr := readEpoch(f)
	nextEpoch, nextErr := readEpoch(next)
	switch {
	case oldErr != nil || nextErr != nil:
		return "cannot be compared with the new snapshot"
	case oldEpoch != nextEpoch:
		return "is from before the cluster was restored or recovered"
	}
	return ""
}

// readEpoch reads the epoch from the first record of a snapshot file, without loading the state.
func readEpoch(r io.Reader) (uint64, error) {
	f, err := backup.Open(r)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var first pb.SnapshotRecord
	err = protodelim.UnmarshalFrom(bufio.NewReader(f), &first)
	return first.GetHeader().GetEpoch(), err
}
