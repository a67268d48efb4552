//go:build unix

package bundle

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func unpackScript(t *testing.T, script string, target *os.Root, options UnpackOptions) (*Unpacked, error) {
	t.Helper()
	return openPacked(t, packTree(t, makeTree(t, script), PackOptions{})).Unpack(t.Context(), target, options)
}

func TestUnpackOverExistingTree(t *testing.T) {
	target := makeTree(t, `
mkdir other was-empty locked; echo old > other/f; echo old > file; ln other/f hard; echo old > was-file; echo old > locked/f
ln -s other was-dir-link; ln -s other/f was-link; mkfifo was-pipe; chmod 555 locked`)
	_, err := unpackScript(t, `
mkdir was-dir-link was-file locked
for f in file hard was-empty was-link was-pipe was-dir-link/f was-file/f locked/f; do echo new > $f; done`, target, UnpackOptions{})
	check(t, err)
	wantNames(t, target, "file hard locked/ locked/f other/ other/f was-dir-link/ was-dir-link/f was-empty was-file/ was-file/f was-link was-pipe")
	if got := runShell(t, target.Name(), "grep -rl old ."); got != "./other/f\n" {
		t.Errorf("the old content is in %q", got)
	}
	if info, err := target.Stat("locked"); err != nil || info.Mode().Perm() != 0o555 {
		t.Errorf("the existing directory did not keep its mode: %v, %v", info, err)
	}

	before := describeTree(t, target.Name())
	for _, script := range []string{"echo new > other", "ln -s file other"} {
		if _, err := unpackScript(t, script, target, UnpackOptions{}); !errors.Is(err, errDirectoryInTheWay) {
			t.Errorf("%s: got %v", script, err)
		}
	}
	if !slices.Equal(before, describeTree(t, target.Name())) {
		t.Error("a refused file changed the directory")
	}
}

func TestUnpackByPatterns(t *testing.T) {
	target := makeTree(t, "")
	result, err := unpackScript(t, "mkdir a b c; echo 1 > a/f; ln a/f b/one; ln a/f b/two; touch b/x.o c/g", target,
		UnpackOptions{Patterns: []string{"b/*", "!**/*.o", "nothing"}})
	check(t, err)
	wantNames(t, target, "b/ b/one b/two")
	if got := runShell(t, target.Name(), "test b/one -ef b/two; cat b/two"); got != "1\n" {
		t.Errorf("the hard link holds %q", got)
	}
	if result.Files != 2 || !slices.Equal(result.Unmatched, []string{"nothing"}) {
		t.Errorf("got %+v", result)
	}
}

func TestUnpackSkipsOutsideLinks(t *testing.T) {
	target := makeTree(t, "ln -s .. existing")
	result, err := unpackScript(t, `
mkdir d; touch f
ln -s ../f d/ok; ln -s .. d/top; ln -s d/../f ok; ln -s d/top/f ok-chain; ln -s missing/x ok-dangling
ln -s /absolute out1; ln -s ../x out2; ln -s d/top/.. out3; ln -s out1/x out4; ln -s existing/x out5
ln -s missing/.. out6; ln -s out7 out7; ln -s ../../x d/out8`, target, UnpackOptions{})
	check(t, err)
	wantNames(t, target, "d/ d/ok d/top existing f ok ok-chain ok-dangling")
	if len(result.Skipped) != 8 {
		t.Errorf("reported %v", result.Skipped)
	}
}

func TestUnpackRefusesGit(t *testing.T) {
	for _, name := range []string{".git", "d/.GiT", ".git. ", "GIT~1", ".g\u200cit"} {
		target := makeTree(t, "")
		script := "mkdir -p '" + name + "'; touch .a '" + name + "/config'"
		if _, err := unpackScript(t, script, target, UnpackOptions{RefuseGit: true}); err == nil || !strings.Contains(err.Error(), "refusing") {
			t.Errorf("%q: got %v", name, err)
		}
		wantNames(t, target, "")
	}
	_, err := unpackScript(t, "mkdir .github; touch .gitignore", makeTree(t, ""), UnpackOptions{RefuseGit: true})
	check(t, err)
}

func TestUnpackInterruptedLeavesOldFile(t *testing.T) {
	source := makeTree(t, "")
	check(t, source.WriteFile("f", make([]byte, usualPieceBytes), 0o644))
	packed := packTree(t, source, PackOptions{})
	errLost := errors.New("lost")
	for _, want := range []error{errLost, ErrDamaged, context.Canceled} {
		ctx, cancel := context.WithCancel(t.Context())
		r, err := NewReader(packed.Manifest, func(ctx context.Context, piece int) ([]byte, error) {
			stored, err := packed.ReadPiece(ctx, piece)
			if piece == 1 && want == errLost {
				return nil, errLost
			}
			if piece == 1 && want == ErrDamaged {
				stored[len(stored)-1]++
			}
			return stored, err
		})
		check(t, err)
		target := makeTree(t, "echo old > f")
		before := describeTree(t, target.Name())
		_, err = r.Unpack(ctx, target, UnpackOptions{Progress: func(int64, int64) {
			if want == context.Canceled {
				cancel()
			}
		}})
		cancel()
		if !errors.Is(err, want) || !slices.Equal(before, describeTree(t, target.Name())) {
			t.Errorf("got %v, want %v; left %q", err, want, describeTree(t, target.Name()))
		}
	}
}

func TestUnpackGivesFilesToOwner(t *testing.T) {
	owner := Owner{os.Getuid(), os.Getgid()}
	if owner.UID == 0 {
		owner = Owner{1234, 5678}
	}
	target := makeTree(t, "")
	_, err := unpackScript(t, "mkdir d; touch d/f; chmod 4755 d/f; ln -s f d/l", target, UnpackOptions{Owner: &owner})
	check(t, err)
	for _, name := range []string{"d", "d/f", "d/l"} {
		info, err := target.Lstat(name)
		check(t, err)
		if stat := info.Sys().(*syscall.Stat_t); (Owner{int(stat.Uid), int(stat.Gid)}) != owner || info.Mode()&os.ModeSetuid != 0 {
			t.Errorf("%s has owner %d:%d and mode %v", name, stat.Uid, stat.Gid, info.Mode())
		}
	}
}
