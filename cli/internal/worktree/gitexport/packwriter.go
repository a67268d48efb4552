package gitexport

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/git/gitcmd"
)

// packSizeInterval is how often the size of a growing pack is checked.
const packSizeInterval = 50 * time.Millisecond

var errPackTooLarge = errors.New("the pack is too large")

// writePack adds a pack to the export with git pack-objects, unless it has no input. If maxBytes is not 0,
// it returns errPackTooLarge instead of adding a larger pack.
func (x *export) writePack(ctx context.Context, input []string, maxBytes int64, options ...string) (err error) {
	if len(input) == 0 {
		return nil
	}
	// git writes its temporary files into the object directory, which must not be the user's.
	objects := x.noteFile + "-packing"
	if err := os.RemoveAll(objects); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(objects)) }()
	env, err := x.divertObjects(ctx, objects)
	if err != nil {
		return err
	}
	args := []string{"-c", "pack.packSizeLimit=0", "-c", "pack.indexVersion=2", "--no-replace-objects", "pack-objects", "--quiet"}
	if !x.scope.RefFiles { // Offsets are shorter, but they shift. The packs of two CI runners would then share few chunks.
		args = append(args, "--delta-base-offset")
	}
	packing, stop := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	if maxBytes > 0 {
		watching.Go(func() { watchPackSize(packing, filepath.Join(objects, "pack"), maxBytes, stop) })
	}
	var id, message strings.Builder
	cmd := gitcmd.New(packing, x.from, append(append(args, options...), filepath.Join(objects, "new"))...)
	cmd.Env = append(cmd.Env, env...)
	cmd.Stdin = strings.NewReader(strings.Join(input, "\n") + "\n")
	cmd.Stdout = &id
	cmd.Stderr = &message
	err = cmd.Run()
	stop(nil)
	watching.Wait()
	switch {
	case err == nil:
		return x.adoptPack(filepath.Join(objects, "new-"), strings.TrimSpace(id.String()), maxBytes)
	case errors.Is(context.Cause(packing), errPackTooLarge):
		return errPackTooLarge
	}
	return fmt.Errorf("copy git's objects: %w: %s", err, strings.TrimSpace(message.String()))
}

// divertObjects makes an object directory that borrows the user's objects. It returns the variables with
// which git writes there, and not into the user's repository.
func (x *export) divertObjects(ctx context.Context, dir string) (env []string, err error) {
	own, err := x.runGit(ctx, nil, "rev-parse", "--git-path", "objects")
	if err != nil {
		return nil, err
	}
	settings := strings.TrimSpace(os.Getenv("GIT_CONFIG_PARAMETERS") + " 'maintenance.auto=false'")
	env = []string{"GIT_OBJECT_DIRECTORY=" + dir, "GIT_CONFIG_PARAMETERS=" + settings}
	return env, writeIfChanged(filepath.Join(dir, "info", "alternates"), []byte(x.makeAbsolute(own)))
}

// watchPackSize calls stop once a file in dir exceeds maxBytes. git's own --max-pack-size would go on with another pack.
func watchPackSize(ctx context.Context, dir string, maxBytes int64, stop context.CancelCauseFunc) {
	ticker := time.NewTicker(packSizeInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		entries, _ := os.ReadDir(dir) // git makes it only when it begins to write
		for _, e := range entries {
			// On Windows, e.Info has an outdated size for an open file.
			if info, err := os.Stat(filepath.Join(dir, e.Name())); err == nil && info.Size() > maxBytes {
				stop(errPackTooLarge)
			}
		}
	}
}

// adoptPack moves a pack and its index into the export. Their paths begin with prefix and id.
func (x *export) adoptPack(prefix, id string, maxBytes int64) error {
	from, to := prefix+id, filepath.Join(x.to, packDir, "pack-"+id)
	info, err := os.Stat(from + ".pack")
	if err != nil {
		return err
	}
	if maxBytes > 0 && info.Size() > maxBytes {
		return errPackTooLarge
	}
	for _, extension := range []string{".pack", ".idx"} {
		if err := os.Rename(from+extension, to+extension); err != nil {
			return err
		}
	}
	// Mark the pack as a promisor pack. git tolerates a missing object only if such a pack refers to it.
	return os.WriteFile(to+".promisor", nil, 0o600)
}
