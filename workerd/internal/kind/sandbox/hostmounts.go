//go:build linux

package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// HostMount is a file or directory of the worker's machine that all containers can read.
type HostMount struct{ Source, Target string }

// ownMounts are the places in a container that weir or the runtime fills.
var ownMounts = []string{Mount, SecretMount, "/proc", "/sys", "/dev"}

// ParseHostMounts parses the values of --container-mount, each HOST or HOST:PATH.
func ParseHostMounts(texts []string) (mounts []HostMount, _ error) {
	targets := mountTargets{}
	for _, text := range texts {
		source, target, hasTarget := strings.Cut(text, ":")
		if !hasTarget {
			target = source
		}
		if !filepath.IsAbs(source) || !filepath.IsAbs(target) || strings.Contains(target, ":") {
			return nil, fmt.Errorf("--container-mount %q: want HOST or HOST:PATH, with absolute paths; the mount is always read-only", text)
		}
		m := HostMount{filepath.Clean(source), filepath.Clean(target)}
		for _, own := range ownMounts {
			if arePathsNested(m.Target, own) {
				return nil, fmt.Errorf("--container-mount %s: containers need %s for themselves: give HOST:PATH with another path", text, own)
			}
		}
		if other := targets.findOverlap(m.Target); other != "" {
			return nil, fmt.Errorf("--container-mount %s overlaps the mount at %s: give HOST:PATH with another path", text, other)
		}
		targets.addTarget(m.Target)
		mounts = append(mounts, m)
	}
	return mounts, nil
}

// mountTargets maps each target, and each directory above one, to a target that is at or below that path.
type mountTargets map[string]string

func (t mountTargets) addTarget(target string) {
	for path := target; t[path] == ""; path = filepath.Dir(path) {
		t[path] = target
	}
}

// findOverlap returns a target that is at, below or above a clean absolute path, or "".
func (t mountTargets) findOverlap(path string) string {
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if t[dir] == dir {
			return dir
		}
	}
	return t[path]
}

// arePathsNested reports whether one of two clean paths is the other, or lies in it.
func arePathsNested(a, b string) bool {
	a, b = strings.TrimSuffix(a, "/")+"/", strings.TrimSuffix(b, "/")+"/"
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}

// HostMounts are a worker's mounts, and the rules for them. A path may appear or change while the worker runs,
// so the rules are checked for each job. A nil *HostMounts has no mounts.
type HostMounts struct {
	List []HostMount
	// Private has the paths that no mount may contain or lie in, each with its description.
	Private map[string]string
	// RefusesSockets refuses sockets and named pipes, which can be written to on a read-only mount.
	RefusesSockets bool

	searched sync.Map // directories that had no socket; a large one is too slow to search for each job

	mu       sync.Mutex
	current  *mountCheck // nil unless one is under way
	previous error       // the result of the last check that has ended
}

// resolveSource returns a mount's path without symbolic links, if the rules allow it. It calls noteProgress for each
// file of a search.
func (h *HostMounts) resolveSource(m HostMount, noteProgress func()) (string, error) {
	source := resolveLinks(m.Source)
	for path, what := range h.Private {
		if arePathsNested(source, resolveLinks(path)) {
			return "", fmt.Errorf("--container-mount %s would show jobs %s (%s): mount only the files that they need", m.Source, what, path)
		}
	}
	info, err := os.Stat(source)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("--container-mount %s: %w: create it, or remove the setting", m.Source, fs.ErrNotExist)
	}
	if err != nil {
		return "", fmt.Errorf("--container-mount: %w", err)
	}
	if _, isSearched := h.searched.Load(source); !h.RefusesSockets || (isSearched && info.IsDir()) {
		return source, nil
	}
	if err := refuseSockets(source, noteProgress); err != nil {
		return "", fmt.Errorf("--container-mount %s: %w", m.Source, err)
	}
	if info.IsDir() {
		h.searched.Store(source, true)
	}
	return source, nil
}

// resolveLinks resolves the symbolic links in the part of an absolute path that exists.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}

func refuseSockets(root string, noteProgress func()) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		noteProgress()
		if errors.Is(err, fs.ErrNotExist) { // it was removed during the search
			return nil
		}
		if err == nil && entry.Type()&(fs.ModeSocket|fs.ModeNamedPipe) != 0 {
			return fmt.Errorf("%s is a socket or a pipe, which all teams would share: with --teams, mount only files", path)
		}
		return err
	})
}
