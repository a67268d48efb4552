//go:build unix

package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

const variedTree = `
mkdir -p a/b empty readonly/inner sticky
echo one > a/b/file; echo two > a.txt; : > zero; echo run > tool; echo x > readonly/inner/x
echo odd > ' -odd [name]*\
'
long=$(printf '%0250d' 0); mkdir -p $long/$long; echo long > $long/$long/$long; ln -s $long/$long/$long longlink
ln a/b/file hard; ln -s a/b link; ln -s /nowhere absolute; ln -s missing dangling
chmod 751 tool; chmod 600 a.txt; chmod 1777 sticky; chmod -R a-w readonly
`

func TestPackRoundTripAgreesWithTar(t *testing.T) {
	source := makeTree(t, variedTree)
	if runtime.GOOS == "linux" {
		check(t, source.WriteFile("latin1-\xe9\xff", []byte("bytes"), 0o644))
	}
	check(t, source.WriteFile("large", randomBytes(1, 2*usualPieceBytes+1), 0o644))
	packed := packTree(t, source, PackOptions{})
	target := makeTree(t, "")
	var done, total int64
	result, err := openPacked(t, packed).Unpack(t.Context(), target, UnpackOptions{
		KeepOutsideLinks: true, Progress: func(d, t int64) { done, total = d, t },
	})
	check(t, err)
	if want := packed.Manifest.Bytes; done != want || total != want || result.Bytes != want {
		t.Errorf("progress %d of %d, result %d, want %d", done, total, result.Bytes, want)
	}
	wantEqualTrees(t, target.Name(), source.Name())

	var stored []io.Reader
	for i := range firstIndexPiece(packed.Manifest) {
		stored = append(stored, packed.Piece(i))
	}
	stream, err := zstd.NewReader(io.MultiReader(stored...))
	check(t, err)
	defer stream.Close()
	byTar := makeTree(t, "")
	cmd := exec.Command("tar", "-xpf", "-", "-C", byTar.Name())
	cmd.Stdin = stream
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	wantEqualTrees(t, byTar.Name(), source.Name())
}

func randomBytes(seed byte, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

func TestPackRoundTripOfRandomTrees(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			source := makeTree(t, "")
			dirs, files := []string{""}, []string(nil)
			for range random.IntN(40) {
				stem := []string{"a", "a.", "a-", "a b", "é", "\n", strings.Repeat("n", 99)}[random.IntN(7)]
				name := joinName(dirs[random.IntN(len(dirs))], stem+strings.Repeat("0", random.IntN(3)))
				if _, err := source.Lstat(name); err == nil {
					continue
				}
				switch kind := random.IntN(6); {
				case kind < 2:
					check(t, source.Mkdir(name, 0o700|fs.FileMode(random.IntN(0o100))))
					dirs = append(dirs, name)
				case kind == 2:
					check(t, source.Symlink("../"+stem, name))
				case kind == 3 && len(files) > 0:
					check(t, source.Link(files[random.IntN(len(files))], name))
				default:
					size := []int{0, 1, 511, 512, 513, copyBufferBytes + 1}[random.IntN(6)]
					check(t, source.WriteFile(name, randomBytes(byte(len(files)), size), 0o400|fs.FileMode(random.IntN(0o1000))))
					check(t, source.Chtimes(name, time.Time{}, time.Unix(random.Int64N(1<<32)-1<<30, random.Int64N(1e9))))
					files = append(files, name)
				}
			}
			r := openPacked(t, packTree(t, source, PackOptions{}))
			target := makeTree(t, "")
			_, err := r.Unpack(t.Context(), target, UnpackOptions{KeepOutsideLinks: true})
			check(t, err)
			wantEqualTrees(t, target.Name(), source.Name())
			entries, err := r.Entries(t.Context())
			check(t, err)
			for _, e := range entries {
				if e.Type == File || e.Type == HardLink {
					wantSameContent(t, r, source, e.Name)
				}
			}
		})
	}
}

func wantSameContent(t *testing.T, r *Reader, source *os.Root, name string) {
	t.Helper()
	content, e, err := r.OpenFile(t.Context(), name)
	check(t, err)
	defer content.Close()
	got, err := io.ReadAll(content)
	check(t, err)
	want, err := source.ReadFile(name)
	check(t, err)
	if !bytes.Equal(got, want) || e.Size != int64(len(want)) {
		t.Errorf("%q has other content in the bundle", name)
	}
}

func TestPackWithoutTimesDependsOnlyOnContent(t *testing.T) {
	digest := func(script string) string {
		return Digest(packTree(t, makeTree(t, script), PackOptions{NoTimes: true}).Manifest)
	}
	want := digest("mkdir d; echo 1 > d/a; echo 1 > b; echo 2 > x; chmod 755 x")
	if digest("umask 077; echo 2 > x; chmod 700 x; echo 1 > b; mkdir d; ln b d/a; touch -t 200101010101 b d") != want {
		t.Error("times, modes or hard links changed the digest")
	}
	if digest("mkdir d; echo 1 > d/a; echo 1 > b; echo 2 > x") == want {
		t.Error("the execute bit did not change the digest")
	}
}

func TestPackRefusesChangedFiles(t *testing.T) {
	for _, change := range []string{
		"echo more >> d/f", ": > d/f", "rm d/f", "rm d/f; mkfifo d/f", "rm d/f; ln -s g d/f", "rm d/f; mkdir d/f",
		"mv d e; ln -s e d", "rm -r d; mkfifo d",
	} {
		root := makeTree(t, "mkdir d; printf 1 > d/f; printf 2 > d/g")
		selection, err := All(root, Limits{})
		check(t, err)
		runShell(t, root.Name(), change)
		_, err = Pack(t.Context(), root, selection, makeScratchFile(t), PackOptions{})
		if !errors.Is(err, ErrChanged) || !strings.Contains(err.Error(), `"d/f"`) {
			t.Errorf("%s: got %v", change, err)
		}
	}
	root := makeTree(t, "echo 1 > f")
	selection, err := All(root, Limits{})
	check(t, err)
	grow := func(int64) { runShell(t, root.Name(), "echo 2 >> f") }
	if _, err = Pack(t.Context(), root, selection, makeScratchFile(t), PackOptions{Progress: grow}); !errors.Is(err, ErrChanged) {
		t.Errorf("a file that grows while it is read: got %v", err)
	}
}

func TestPackTakesAGrowingFileAtOneMoment(t *testing.T) {
	for during, want := range map[string]string{"echo 3 >> f": "1\n2\n", "echo rewritten > f": ""} {
		root := makeTree(t, "echo 1 > f; : > g")
		selection, err := All(root, Limits{})
		check(t, err)
		runShell(t, root.Name(), "echo 2 >> f")
		var grown string
		packed, err := Pack(t.Context(), root, selection, makeScratchFile(t), PackOptions{
			Progress: func(int64) { runShell(t, root.Name(), during) },
			Grown:    func(name string, size int64) { grown = fmt.Sprint(name, size) },
		})
		if want == "" {
			if !errors.Is(err, ErrChanged) {
				t.Errorf("%s: got %v", during, err)
			}
			continue
		}
		check(t, err)
		target := makeTree(t, "")
		_, err = openPacked(t, packed).Unpack(t.Context(), target, UnpackOptions{})
		check(t, err)
		if got := runShell(t, target.Name(), "cat f"); got != want || grown != "f4" {
			t.Errorf("%s: packed %q, and reported %q", during, got, grown)
		}
	}
}

func TestReaderFetchesOnlyWhatItNeeds(t *testing.T) {
	source := makeTree(t, "mkdir d z; echo small > z/small")
	check(t, source.WriteFile("d/large", make([]byte, 7*usualPieceBytes), 0o644))
	packed := packTree(t, source, PackOptions{})
	var fetched atomic.Int64
	r, err := NewReader(packed.Manifest, func(ctx context.Context, piece int) ([]byte, error) {
		fetched.Add(1)
		return packed.ReadPiece(ctx, piece)
	})
	check(t, err)
	wantSameContent(t, r, source, "z/small")
	_, err = r.Unpack(t.Context(), makeTree(t, ""), UnpackOptions{Patterns: []string{"z"}})
	check(t, err)
	if n := fetched.Load(); n != 3 {
		t.Errorf("fetched %d pieces, want the index and one piece twice", n)
	}
	wantSameContent(t, r, source, "d/large")
	for name, want := range map[string]error{"d": ErrNotFile, "nothing": fs.ErrNotExist, "../d": fs.ErrNotExist} {
		if _, _, err := r.OpenFile(t.Context(), name); !errors.Is(err, want) {
			t.Errorf("open %s: got %v, want %v", name, err, want)
		}
	}
}
