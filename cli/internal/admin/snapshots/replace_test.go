package snapshots

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

func TestSnapshotSaveProtectsOtherFiles(t *testing.T) {
	snapshot := func(cluster string, index uint64) string {
		var b bytes.Buffer
		testenv.Must(t, backup.Write(&b, &pb.SnapshotFile{ClusterId: cluster, Index: index}, fsm.New()))
		return b.String()
	}
	e, next := &cmdenv.Env{Stderr: io.Discard, Now: time.Now}, &pb.SnapshotFile{ClusterId: "own", Index: 10}
	for content, refusal := range map[string]string{
		"": "", snapshot("own", 9): "", snapshot("own", 10): "",
		snapshot("own", 11): "newer snapshot", snapshot("other", 1): "another cluster", "my notes": "not a snapshot",
	} {
		file := filepath.Join(t.TempDir(), "weir.snap")
		testenv.Must(t, os.WriteFile(file, []byte(content), 0o600))
		if err := ProtectFile(e, file, next, strings.NewReader(snapshot("own", 10)),
			false); (err == nil) != (refusal == "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
			t.Errorf("got %v, want %q", err, refusal)
		}
		err := ProtectFile(e, file, next, strings.NewReader(snapshot("own", 10)), true)
		if kept, _ := filepath.Glob(file + ".replaced-*"); err != nil || (len(kept) == 0) != (refusal == "") {
			t.Errorf("%q with --force: kept %v, %v", refusal, kept, err)
		}
	}
	if err := ProtectFile(e, t.TempDir(), next, nil, true); err == nil {
		t.Error("a directory would be replaced")
	}
}

func TestSnapshotSaveKeepsFileFromBeforeRestore(t *testing.T) {
	state, header := fsm.New(), &pb.SnapshotFile{ClusterId: "own"}
	var before, after, said bytes.Buffer
	testenv.Must(t, backup.Write(&before, header, state))
	state.Apply(&pb.Command{Op: &pb.Command_BumpEpoch{BumpEpoch: &pb.BumpEpoch{}}})
	file := filepath.Join(t.TempDir(), "weir.snap")
	testenv.Must(t, errors.Join(backup.Write(&after, header, state), os.WriteFile(file, before.Bytes(), 0o600)))
	err := ProtectFile((&cmdenv.Env{Stderr: &said, Now: time.Now}), file, header, &after, false)
	kept, _ := filepath.Glob(file + ".replaced-*")
	if err != nil || len(kept) != 1 || !strings.Contains(said.String(), "restored or recovered; it is kept as "+kept[0]) {
		t.Fatalf("kept %v, said %q: %v", kept, &said, err)
	}
	if got, err := os.ReadFile(kept[0]); err != nil || !bytes.Equal(got, before.Bytes()) {
		t.Errorf("the kept file differs: %v", err)
	}
}
