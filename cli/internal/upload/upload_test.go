package upload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// memoryStore keeps layers by their digests.
type memoryStore struct {
	mu      sync.Mutex
	readers map[string]*bundle.Reader
	sent    int64
}

func newStore(t *testing.T) *memoryStore {
	cache := t.TempDir()
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, cache)
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	return &memoryStore{readers: map[string]*bundle.Reader{}}
}

func (s *memoryStore) Put(ctx context.Context, packed *bundle.Packed, _ func(int64, int64)) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pieces := make([][]byte, len(packed.Manifest.Pieces))
	for i := range pieces {
		if pieces[i], err = packed.ReadPiece(ctx, i); err != nil {
			return err
		}
	}
	s.sent += bundle.StoredBytes(packed.Manifest)
	s.readers[bundle.Digest(packed.Manifest)], err = bundle.NewReader(packed.Manifest,
		func(_ context.Context, i int) ([]byte, error) { return slices.Clone(pieces[i]), nil })
	return err
}

func (s *memoryStore) Renew(_ context.Context, m *pb.Manifest) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.readers[bundle.Digest(m)] != nil, nil
}

// unpackTree writes the files of an upload into a new directory, with their times, and checks its digest.
func (s *memoryStore) unpackTree(t *testing.T, spec *pb.UploadLayers) string {
	t.Helper()
	var readers []*bundle.Reader
	for _, digest := range slices.Concat(spec.Files, spec.Git) {
		readers = append(readers, s.readers[digest])
	}
	upload, err := layers.Open(t.Context(), spec, readers, bundle.Limits{})
	testenv.Must(t, err)
	dir := t.TempDir()
	for i := range upload.Files {
		f := &upload.Files[i]
		name := filepath.Join(dir, f.Name)
		if f.Type == tree.Directory {
			testenv.Must(t, os.Mkdir(name, 0o755))
			continue
		}
		file, _, err := readers[f.Layer].OpenFile(t.Context(), f.Name)
		testenv.Must(t, err)
		content, err := io.ReadAll(file)
		f.Digest = sha256.Sum256(content)
		testenv.Must(t, errors.Join(err, file.Close(), os.WriteFile(name, content, 0o644), os.Chtimes(name, time.Time{}, time.Unix(0, f.Time))))
	}
	if layers.Digest(upload.Files) != spec.Tree {
		t.Fatal("the layers do not add up to the tree's digest")
	}
	return dir
}

// readTree returns the content and the time of each file.
func readTree(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	testenv.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		if d.Type() == fs.ModeSymlink {
			content, err = nil, nil
		}
		info, statErr := d.Info()
		if err = cmp.Or(err, statErr); err == nil {
			all[name] = fmt.Sprintf("%.8x %v", sha256.Sum256(content), info.ModTime().UnixMicro())
		}
		return err
	}))
	return all
}

func TestLayersAddUpToTheTree(t *testing.T) {
	store, dir, random := newStore(t), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	steps := testenv.Shrink(t, 80, 20)
	for step := range steps {
		for range 1 + random.IntN(2) {
			name := filepath.Join(dir, fmt.Sprint("d", random.IntN(8)), []string{"", "a", "a/b", "a.txt", "c"}[random.IntN(5)])
			switch random.IntN(8) {
			case 0:
				testenv.Must(t, ignoreNotDir(os.RemoveAll(name)))
			case 1:
				_ = os.Chtimes(name, time.Time{}, time.Unix(int64(step), 0)) // the file may not exist
			default:
				for parent := filepath.Dir(name); parent != dir; parent = filepath.Dir(parent) {
					_ = os.Remove(parent) // in case the parent is a regular file
				}
				content := make([]byte, []int{0, 1, 1, 100, 2 << 20}[random.IntN(5)])
				content = append(content, byte(random.IntN(2)))
				testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.RemoveAll(name), os.WriteFile(name, content, 0o644)))
			}
		}
		r, err := Send(t.Context(), store, Options{Dir: dir})
		testenv.Must(t, err)
		if len(r.Layers.Files) > maxFileLayers {
			t.Fatalf("step %d: there are %d layers", step, len(r.Layers.Files))
		}
		if got, want := readTree(t, store.unpackTree(t, r.Layers)), readTree(t, dir); !maps.Equal(got, want) {
			t.Fatalf("step %d: the layers have %q, want %q", step, got, want)
		}
		if random.IntN(15) == 0 { // simulate that the cluster loses a layer
			delete(store.readers, r.Layers.Files[random.IntN(len(r.Layers.Files))])
		}
	}
}

func ignoreNotDir(err error) error {
	if errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

func TestUploadIsAsLargeAsTheChange(t *testing.T) {
	store, dir, random := newStore(t), t.TempDir(), rand.NewChaCha8([32]byte{})
	write := func(i int) {
		content := make([]byte, 10_000)
		_, _ = random.Read(content)
		testenv.Must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), content, 0o644))
	}
	for i := range 200 {
		write(i)
	}
	for step := range 25 {
		write(step)
		testenv.Must(t, os.Chtimes(filepath.Join(dir, "199"), time.Time{}, time.Unix(int64(step), 0)))
		store.sent = 0
		r, err := Send(t.Context(), store, Options{Dir: dir, NeedsStableID: true})
		testenv.Must(t, err)
		if step > 0 && store.sent > 50_000 {
			t.Errorf("step %d has sent %d bytes", step, store.sent)
		}
		whole, err := Send(t.Context(), store, Options{Dir: dir, Place: fmt.Sprint(step)})
		testenv.Must(t, err)
		if r.ID != whole.Layers.Files[0] {
			t.Errorf("step %d: the id depends on the layers", step)
		}
	}
}
