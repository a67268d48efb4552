package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestDataDirKeepsOtherPeoplesFiles(t *testing.T) {
	dir := t.TempDir()
	theirs, unfinished := filepath.Join(dir, snapshotDir, "holiday.tmp"), filepath.Join(dir, snapshotDir, "2-10-1700000000000.tmp")
	must(t, errors.Join(os.MkdirAll(theirs, 0o700), os.Mkdir(unfinished, 0o700)))
	_, err := openSnapshots(dir, hclog.NewNullLogger())
	if _, refused := errors.AsType[*ConfigError](err); !refused {
		t.Errorf("a new node takes somebody's snapshots: %v", err)
	}
	must(t, os.WriteFile(filepath.Join(dir, nodeIDFile), nil, 0o600))
	_, err = openSnapshots(dir, hclog.NewNullLogger())
	if err != nil || !fileExists(theirs) || fileExists(unfinished) {
		t.Errorf("in a node's directory: %v; their file is there: %t, the unfinished snapshot: %t", err, fileExists(theirs), fileExists(unfinished))
	}
	if CheckReset(dir, nil) == nil {
		t.Error("a reset would remove somebody's snapshots")
	}
	must(t, os.Remove(theirs))
	must(t, CheckReset(dir, nil))
	must(t, os.MkdirAll(filepath.Join(dir, walLogDir, "apache2"), 0o700))
	if CheckReset(dir, nil) == nil {
		t.Error("a reset would remove somebody's logs")
	}
}
