package storage

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
)

// snapshotName matches the directories of the snapshot store: term, index and time.
const snapshotName = `\d+-\d+-\d+`

var (
	isUnfinishedSnapshot = owndir.Named(snapshotName + `\.tmp`)

	snapshotLayout = owndir.Layout{Mode: 0o700, Holds: owndir.Named(snapshotName + `(\.tmp)?|permTest`), Shared: isInDataDir}
	walLayout      = owndir.Layout{Holds: owndir.Named(`wal-meta\.db.*|\d{20}-[0-9a-f]{16}\.wal`)}
)

// isInDataDir reports whether a node has run in the parent of dir. The node's id file then shows
// that dir is weir's.
func isInDataDir(dir string) bool { return fileExists(filepath.Join(filepath.Dir(dir), nodeIDFile)) }

// explainClaim explains an error from preparing a directory. If the directory was refused because
// it has foreign files, the result is a ConfigError.
func explainClaim(operation, dir string, err error) error {
	if _, refused := errors.AsType[*owndir.RefusedError](err); refused {
		return configError("--data-dir: %w", err)
	}
	return ExplainDisk(operation, dir, err)
}

// CheckReset refuses a directory in which Reset would move files that no node made. others are the
// layouts of further directories, by name.
func CheckReset(dir string, others map[string]owndir.Layout) error {
	if !fileExists(filepath.Join(dir, nodeIDFile)) && !fileExists(filepath.Join(dir,
		stableFile)) && !fileExists(filepath.Join(dir, lockFile)) {
		return configError("%s has no node's data: check --data-dir", dir)
	}
	err := errors.Join(checkOnlyOwn(filepath.Join(dir, snapshotDir), snapshotLayout), checkOnlyOwn(filepath.Join(dir, walLogDir), walLayout))
	for name, layout := range others {
		err = errors.Join(err, checkOnlyOwn(filepath.Join(dir, name), layout))
	}
	return err
}

func checkOnlyOwn(dir string, layout owndir.Layout) error {
	foreign, err := layout.Foreign(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return configError("a reset would remove %s, which may not be the node's (%w): move it away", dir, err)
	case len(foreign) > 0:
		return configError("a reset would remove %s, which contains files that weir did not make (%s): "+
			"move them away, or check --data-dir", dir, owndir.List(foreign))
	}
	return nil
}
