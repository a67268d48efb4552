package upload

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestLayersAddUpToTheTree(t *testing.T) {
	store, dir, random := uploadtest.NewStore(t), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	steps := testenv.Shrink(t, 80, 14)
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
		if got, want := uploadtest.ReadTree(t, store.UnpackTree(t, r.Layers)), uploadtest.ReadTree(t, dir); !maps.Equal(got, want) {
			t.Fatalf("step %d: the layers have %q, want %q", step, got, want)
		}
		if random.IntN(15) == 0 { // simulate that the cluster loses a layer
			delete(store.Readers, r.Layers.Files[random.IntN(len(r.Layers.Files))])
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
	store, dir, random := uploadtest.NewStore(t), t.TempDir(), rand.NewChaCha8([32]byte{})
	write := func(i int) {
		content := make([]byte, 10_000)
		_, _ = random.Read(content)
		testenv.Must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), content, 0o644))
	}
	for i := range testenv.Shrink(t, 199, 20) {
		write(i)
	}
	write(199)
	for step := range testenv.Shrink(t, 25, 4) {
		write(step)
		testenv.Must(t, os.Chtimes(filepath.Join(dir, "199"), time.Time{}, time.Unix(int64(step), 0)))
		store.Sent = 0
		r, err := Send(t.Context(), store, Options{Dir: dir, NeedsStableID: true})
		testenv.Must(t, err)
		if step > 0 && store.Sent > 50_000 {
			t.Errorf("step %d has sent %d bytes", step, store.Sent)
		}
		whole, err := Send(t.Context(), store, Options{Dir: dir, Place: fmt.Sprint(step)})
		testenv.Must(t, err)
		if r.ID != whole.Layers.Files[0] {
			t.Errorf("step %d: the id depends on the layers", step)
		}
	}
}
