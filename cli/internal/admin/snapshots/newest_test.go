package snapshots

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

func TestNewestInADirectory(t *testing.T) {
	dir := t.TempDir()
	testNewest(t, dir, dir, s3.Options{})
}

func TestNewestInABucket(t *testing.T) {
	endpoint, dir := s3test.StartWithPolicy(t, "backups", "../../../../docs/operate/backup.md")
	testNewest(t, "s3://backups/weir", filepath.Join(dir, "backups", "weir"), s3.Options{Endpoint: endpoint})
}

func TestNewestFollowsLinks(t *testing.T) {
	dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "new.snap")
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "old.snap"), encodeSnapshot(t, "one", 1000, 10), 0o600))
	if err := os.Symlink(elsewhere, filepath.Join(dir, "link.snap")); err != nil {
		t.Skip(err) // Windows needs a privilege
	}
	e := &cmdenv.Env{Stderr: new(bytes.Buffer)}
	if newest, err := findNewest(t.Context(), e, dir, s3.Options{}); err == nil || !strings.Contains(err.Error(), "which is missing") {
		t.Errorf("with a broken link: %q, %v", newest, err)
	}
	testenv.Must(t, os.WriteFile(elsewhere, encodeSnapshot(t, "one", 2000, 20), 0o600))
	if newest, err := findNewest(t.Context(), e, dir, s3.Options{}); filepath.Base(newest) != "link.snap" {
		t.Errorf("with a link to the newest: %q, %v", newest, err)
	}
}

func encodeSnapshot(t *testing.T, cluster string, savedMs int64, index uint64) []byte {
	var file bytes.Buffer
	testenv.Must(t, backup.Write(&file, &pb.SnapshotFile{ClusterId: cluster, SavedMs: savedMs, Index: index}, fsm.New()))
	return file.Bytes()
}

// testNewest adds files to dir one by one, and checks what Open takes from place, which shows that directory.
func testNewest(t *testing.T, place, dir string, access s3.Options) {
	testenv.Must(t, os.MkdirAll(dir, 0o700))
	cut := encodeSnapshot(t, "one", 3000, 30)
	appleDouble := []byte("\x00\x05\x16\x07\x00\x02\x00\x00Mac OS X        ")
	for _, step := range []struct {
		name          string
		content       []byte
		takes, refuse string
	}{
		{"notes.txt", []byte("mine"), "", "there is no snapshot"},
		{"b.snap", encodeSnapshot(t, "one", 1000, 10), "b.snap", ""},
		{"a.snap", encodeSnapshot(t, "one", 2000, 20), "a.snap", ""},
		{"._a.snap", nil, "", "cannot be read"},
		{"._a.snap", appleDouble, "a.snap", ""},
		{"c.snap", appleDouble, "", "cannot be read"},
		{"c.snap", cut[:len(cut)-1], "", "c.snap: the file is damaged"},
		{"c.snap", nil, "", "cannot be read"},
		{"c.snap", encodeSnapshot(t, "one", 3000, 15), "", "a higher index"},
		{"c.snap", encodeSnapshot(t, "two", 500, 5), "", "several clusters"},
		{"c.snap", encodeSnapshot(t, "one", 3000, 20), "c.snap", ""},
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, step.name), step.content, 0o600))
		var said bytes.Buffer
		f, err := Open(t.Context(), &cmdenv.Env{Stderr: &said}, place, access)
		if err != nil {
			if step.refuse == "" || !strings.Contains(err.Error(), step.refuse) {
				t.Errorf("want %q or %q, got %v", step.takes, step.refuse, err)
			}
			continue
		}
		f.Close()
		if step.takes == "" || !strings.Contains(said.String(), step.takes) {
			t.Errorf("want %q or %q, but weir says %q", step.takes, step.refuse, &said)
		}
	}
	_, list, err := Inspect(t.Context(), new(cmdenv.Env), place+"/", access)
	testenv.Must(t, err)
	var names string
	for _, s := range list.Snapshots {
		names += filepath.Base(s.Location) + " "
	}
	if names != "b.snap a.snap c.snap " {
		t.Errorf("the list has %s", names)
	}
	if header, _, err := Inspect(t.Context(), new(cmdenv.Env), place+"/a.snap", access); header.GetIndex() != 20 {
		t.Errorf("a.snap has %v, %v", header, err)
	}
}
