// Package uploadtest keeps uploads in memory and unpacks them, for tests that need no cluster.
package uploadtest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// MemoryStore keeps layers by their digests.
type MemoryStore struct {
	mu      sync.Mutex
	Readers map[string]*bundle.Reader
	Sent    int64 // bytes
}

// NewStore also gives the test its own cache directory, and hides the user's git configuration.
func NewStore(t *testing.T) *MemoryStore {
	cache := t.TempDir()
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, cache)
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_TEMPLATE_DIR", "") // copying the sample hooks takes time
	return &MemoryStore{Readers: map[string]*bundle.Reader{}}
}

func (s *MemoryStore) Put(ctx context.Context, packed *bundle.Packed, _ func(int64, int64)) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pieces := make([][]byte, len(packed.Manifest.Pieces))
	for i := range pieces {
		if pieces[i], err = packed.ReadPiece(ctx, i); err != nil {
			return err
		}
	}
	s.Sent += bundle.StoredBytes(packed.Manifest)
	s.Readers[bundle.Digest(packed.Manifest)], err = bundle.NewReader(packed.Manifest,
		func(_ context.Context, i int) ([]byte, error) { return slices.Clone(pieces[i]), nil })
	return err
}

func (s *MemoryStore) Renew(_ context.Context, m *pb.Manifest) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Readers[bundle.Digest(m)] != nil, nil
}

// UnpackTree writes the files of an upload into a new directory, with their times, and checks its digest.
func (s *MemoryStore) UnpackTree(t *testing.T, spec *pb.UploadLayers) string {
	t.Helper()
	var readers []*bundle.Reader
	for _, digest := range slices.Concat(spec.Files, spec.Git) {
		readers = append(readers, s.Readers[digest])
	}
	upload, err := layers.Open(t.Context(), spec, readers, bundle.Limits{})
	testenv.Must(t, err)
	dir := t.TempDir()
	for _, f := range upload.Files {
		if f.Type == tree.Directory {
			testenv.Must(t, os.Mkdir(filepath.Join(dir, f.Name), 0o755))
		}
	}
	for layer, reader := range readers {
		isWanted := func(name string) bool {
			f := tree.Find(upload.Files, name)
			return f != nil && int(f.Layer) == layer
		}
		testenv.Must(t, reader.ReadFiles(t.Context(), isWanted, func(e *bundle.Entry, file io.Reader) error {
			f := tree.Find(upload.Files, e.Name)
			name := filepath.Join(dir, e.Name)
			content, err := io.ReadAll(file)
			f.Digest = sha256.Sum256(content)
			return errors.Join(err, os.WriteFile(name, content, 0o644), os.Chtimes(name, time.Time{}, time.Unix(0, f.Time)))
		}))
	}
	if layers.Digest(upload.Files) != spec.Tree {
		t.Fatal("the layers do not add up to the tree's digest")
	}
	return dir
}

// ReadTree returns the content and the time of each file.
func ReadTree(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	testenv.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		if d.Type() == fs.ModeSymlink {
			content = nil
			err = nil
		}
		info, statErr := d.Info()
		if err = cmp.Or(err, statErr); err == nil {
			all[name] = fmt.Sprintf("%.8x %v", sha256.Sum256(content), info.ModTime().UnixMicro())
		}
		return err
	}))
	return all
}

// WriteFiles writes files with the same content, and makes their directories.
func WriteFiles(t *testing.T, dir, content string, names ...string) {
	for _, name := range names {
		name = filepath.Join(dir, name)
		testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content), 0o644)))
	}
}

// SelectCases returns the cases of a table, but in a quick run only those with the given names.
func SelectCases[Case any](t *testing.T, cases map[string]Case, quick ...string) map[string]Case {
	t.Helper()
	for _, name := range quick {
		if _, ok := cases[name]; !ok {
			t.Fatalf("the table has no case %q", name)
		}
	}
	if testenv.IsShrunk(t) {
		maps.DeleteFunc(cases, func(name string, _ Case) bool { return !slices.Contains(quick, name) })
	}
	return cases
}

// SelectFirst returns the cases, but in a quick run only the first.
func SelectFirst[Case any](t *testing.T, cases []Case) []Case {
	return cases[:testenv.Shrink(t, len(cases), 1)]
}
