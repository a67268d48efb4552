//go:build unix

package tree

import (
	"errors"
	"os"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// planWrite prepares the content "new" for a name.
func planWrite(t *testing.T, w *Writer, name string) *Change {
	t.Helper()
	old, err := w.Stat(name)
	c := &Change{Name: name, Temp: w.NewTemp(name), Old: old}
	testenv.Must(t, errors.Join(err, w.Root.WriteFile(c.Temp, []byte("new\n"), 0o644)))
	return c
}

func TestWriterChangesOnlyWhatIsAsItWasSeen(t *testing.T) {
	root, backups := makeWithShell(t, "echo old | tee plain edited deleted >linked; ln linked other; ln -s plain link"), t.TempDir()
	w := &Writer{Root: root, MakeBackupDir: func() (string, error) { return backups, nil }}
	old, err := w.Stat("deleted")
	testenv.Must(t, err)
	changes := []*Change{{Name: "deleted", Old: old}}
	for _, name := range []string{"plain", "edited", "linked", "link", "made/deep", "appeared"} {
		changes = append(changes, planWrite(t, w, name))
	}
	runInDir(t, root.Name(), "echo mine | tee edited >appeared")
	testenv.Must(t, w.Apply(t.Context(), changes))
	w.Close()
	const want = "./appeared:mine\n./edited:mine\n./link:new\n./linked:new\n./made/deep:new\n./other:later\n./plain:new\n"
	if got := runInDir(t, root.Name(), "echo later >other; grep -r . . | LC_ALL=C sort"); got != want {
		t.Errorf("the tree has\n%s", got)
	}
	if got := runInDir(t, backups, "ls; cat deleted linked plain; readlink link"); got != "deleted\nlink\nlinked\nplain\nold\nold\nold\nplain\n" {
		t.Errorf("the backup has\n%s", got)
	}
}

func TestWriterChangesNothingWithoutItsCopies(t *testing.T) {
	root := makeWithShell(t, "echo old >b")
	w := &Writer{Root: root, MakeBackupDir: func() (string, error) { return "", os.ErrPermission }}
	err := w.Apply(t.Context(), []*Change{planWrite(t, w, "a"), planWrite(t, w, "b")})
	w.Close()
	if got := runInDir(t, root.Name(), "ls -A; cat b"); got != "b\nold\n" || !errors.Is(err, os.ErrPermission) {
		t.Errorf("got %v, and the tree has\n%s", err, got)
	}
}
