//go:build linux

package overlay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// parents are the trees that a tree is based on. Either id may be "".
type parents struct{ base, shared string }

// String returns the text of a tree's file "base". Releases up to 0.12.0 take it for one id, so they
// never mount a tree without its shared files.
func (p parents) String() string { return strings.TrimSpace(p.base + " " + p.shared) }

func (s *Store) readParents(id string) (parents, error) {
	text, err := os.ReadFile(filepath.Join(s.Tree(id), "base"))
	if errors.Is(err, fs.ErrNotExist) {
		return parents{}, fmt.Errorf("a stored image or result has been deleted, so restart the worker: %w", err)
	}
	base, shared, _ := strings.Cut(string(text), " ")
	return parents{base, shared}, err
}

// stack lists the directories that make up a tree.
type stack struct {
	layers []string // the uppermost first
	// shared is the layer of a shared tree, or "". It lies below all others, since its directories would
	// otherwise hide the modes and owners of theirs.
	shared string
	sharer int // the index in layers of the tree that was created with shared; -1: the draft above them
}

// readStack returns the stack below a tree with the given parents.
func (s *Store) readStack(p parents) (st stack, err error) {
	for p.base != "" {
		if p.shared != "" {
			st.shared = filepath.Join(s.Tree(p.shared), "fs")
			st.sharer = len(st.layers) - 1
			if _, err := s.readParents(p.shared); err != nil { // for its error if the tree has been deleted
				return stack{}, err
			}
		}
		st.layers = append(st.layers, filepath.Join(s.Tree(p.base), "fs"))
		if len(st.layers) > MaxLayers {
			return stack{}, jobfault.Failed("the build has more than %d steps, the maximum for overlayfs: "+
				"merge some steps, or copy the result of a nested build", MaxLayers)
		}
		if p, err = s.readParents(p.base); err != nil {
			return stack{}, err
		}
	}
	return st, nil
}

// mountStack is mountLayers for a stack.
func (m *mount) mountStack(st stack, writable bool) error {
	if st.shared == "" {
		return m.mountLayers(st.layers, writable)
	}
	all := slices.Concat(st.layers, []string{st.shared})
	if len(all) <= MaxLayers {
		return m.mountLayers(all, writable)
	}
	// The shared layer must not cost a build its last step. So this mount gets a copy of the shared files.
	unshared := filepath.Join(m.dir, "unshared")
	if err := layerdiff.Merge(all[st.sharer:], 1, nil, unshared); err != nil {
		return err
	}
	return m.mountLayers(slices.Concat(st.layers[:st.sharer], []string{unshared}, st.layers[st.sharer+1:]), writable)
}

// CanShare implements container.SharingStore. A stack has one shared layer at most, because overlayfs
// refuses to have a layer twice.
func (s *Store) CanShare(base string) bool {
	st, err := s.readStack(parents{base: base})
	return s.hasRedirects && err == nil && st.shared == "" && len(st.layers) < MaxLayers
}

// CreateSharing implements container.SharingStore.
func (s *Store) CreateSharing(id, base, shared string) (container.Draft, error) {
	return s.createDraft(id, parents{base, shared})
}

// probeRedirects sets hasRedirects by a test mount. The kernel may turn redirects off without an error.
func (s *Store) probeRedirects(merged string) error {
	s.hasRedirects = os.Rename(filepath.Join(merged, probeDir), filepath.Join(merged, "renamed")) == nil
	return nil
}
