//go:build unix

package dirsync

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// fixture is a user's repository and its workspace. It does the client's part in the simplest way:
// each upload has all files, and the whole .git.
type fixture struct {
	*testing.T
	*Tracker      // of the running or the last command
	update        *Update
	user, scratch string
	root          *os.Root
	request       *pb.Workspace
	prepare       string // the JobSpec.prepare of the commands
	repeatsUpdate bool   // as after an outage of the cluster
}

// newFixture runs a script in a new repository, and commits the result.
func newFixture(t *testing.T, script string) *fixture {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	t.Cleanup(func() { root.Close() })
	f := &fixture{T: t, user: t.TempDir(), scratch: t.TempDir(), root: root, request: &pb.Workspace{WriteBack: true, FollowsEdits: true}}
	f.runHere("git init -qb main --template=; " + script + "; git add -A; git commit -qm first")
	return f
}

func (f *fixture) runScript(dir, script string) string {
	f.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = dir
	c.Env = []string{
		"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1",
		"GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@example.org", "GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@example.org",
	}
	out, err := c.CombinedOutput()
	if err != nil {
		f.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

func (f *fixture) runHere(script string) string { f.Helper(); return f.runScript(f.user, script) }
func (f *fixture) runThere(script string) string {
	f.Helper()
	return f.runScript(f.root.Name(), script)
}

func (f *fixture) expectThere(script, want string) {
	f.Helper()
	if got := f.runThere(script); got != want {
		f.Errorf("%s prints %q in the workspace, want %q", script, got, want)
	}
}

// packLayer packs the user's files that isWanted accepts, and returns them too.
func (f *fixture) packLayer(isWanted func(name string) bool) (*bundle.Reader, string, []tree.File) {
	root, err := os.OpenRoot(f.user)
	testenv.Must(f, err)
	defer root.Close()
	files, err := tree.Scan(root, nil, func(name string, _ tree.Type) bool { return isWanted(name) })
	testenv.Must(f, err)
	listing, last := &pb.LayerListing{}, int64(0)
	for _, file := range files {
		listing.Dated = append(listing.Dated, []byte(file.Name))
		listing.TimeSteps = append(listing.TimeSteps, file.Time-last)
		last = file.Time
	}
	encoded, err := proto.Marshal(listing)
	testenv.Must(f, err)
	selection, err := bundle.AllWithStamps(root)
	testenv.Must(f, err)
	selection.Entries = slices.DeleteFunc(selection.Entries, func(e bundle.Entry) bool { return e.Name != ".git" && !isWanted(e.Name) })
	selection.AddFile(layers.ListingName, encoded)
	scratch, err := os.CreateTemp(f.scratch, "layer")
	testenv.Must(f, err)
	f.Cleanup(func() { scratch.Close() })
	packed, err := bundle.Pack(f.Context(), root, selection, scratch, bundle.PackOptions{NoTimes: true})
	testenv.Must(f, err)
	reader, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
	testenv.Must(f, err)
	return reader, bundle.Digest(packed.Manifest), files
}

// beginCommand uploads the user's tree, and makes the workspace ready. The last command's changes count as not written back.
func (f *fixture) beginCommand() {
	f.Helper()
	const indexDir = ".git/" + layers.IndexDir
	ignored := strings.Fields(f.runHere("mkdir -p " + indexDir + "; git ls-files -z --stage -v >" + indexDir + "/0; git ls-files -oi --exclude-standard"))
	sources, sourcesID, sourceFiles := f.packLayer(func(name string) bool { return !tree.IsInGit(name) && !slices.Contains(ignored, name) })
	git, gitID, gitFiles := f.packLayer(func(name string) bool { return tree.IsInGit(name) && name != ".git/index" })
	spec := &pb.UploadLayers{Files: []string{sourcesID}, Git: []string{gitID}, Tree: layers.Digest(sourceFiles, gitFiles)}
	upload, err := layers.Open(f.Context(), spec, []*bundle.Reader{sources, git}, bundle.Limits{})
	testenv.Must(f, err)
	last := &Record{}
	if f.Tracker != nil {
		last, err = ReadRecord(filepath.Join(f.scratch, "record"), upload.Files)
		testenv.Must(f, err)
		testenv.Must(f, last.Refresh(f.root))
	}
	f.request.Command++
	if f.repeatsUpdate && f.Tracker != nil {
		_, err = Apply(f.Context(), f.root, last, upload, f.request, nil)
		testenv.Must(f, err)
	}
	f.update, err = Apply(f.Context(), f.root, last, upload, f.request, nil)
	testenv.Must(f, err)
	if f.update.IsCold() {
		var all filetimes.Sources
		f.update.AddSources(&all)
		_, err = all.Date(f.Context(), f.root, nil, filetimes.Options{ClockDir: f.scratch})
	} else {
		err = f.update.DateChanges(f.Context(), f.root, f.scratch)
	}
	testenv.Must(f, err)
	f.update.ExpectPrepare(f.prepare)
	f.Tracker, err = f.update.BeginJob(f.Context(), f.root, f.scratch, nil, false)
	testenv.Must(f, err)
}

func (f *fixture) endCommand() *Changes {
	f.Helper()
	f.Command = f.request.Command
	changes, err := f.EndLastCommand(f.root, f.scratch)
	testenv.Must(f, err)
	testenv.Must(f, f.Write(filepath.Join(f.scratch, "record")))
	return changes
}

// runCommand runs a script as a whole command.
func (f *fixture) runCommand(script string) *Changes {
	f.Helper()
	f.beginCommand()
	f.runThere(script)
	return f.endCommand()
}

func (f *fixture) scanChanges() *Changes {
	f.Helper()
	changes, err := f.FindChanges(f.root, f.scratch)
	testenv.Must(f, err)
	return changes
}

// saveFile saves a file in the user's top directory, and sends it as an edit. copied are the ids of versions that the client has copied.
func (f *fixture) saveFile(name, text string, copied ...[]byte) []*pb.RefusedEdit {
	f.Helper()
	testenv.Must(f, os.WriteFile(filepath.Join(f.user, name), []byte(text), 0o644))
	reader, _, files := f.packLayer(func(other string) bool { return other == name })
	edit := &layers.Edit{Written: files, Reader: reader, IsCopied: map[string]bool{}}
	for _, id := range copied {
		edit.IsCopied[string(id)] = true
	}
	refused, err := f.ApplyEdit(f.Context(), f.root, edit, f.TempDir(), nil)
	testenv.Must(f, err)
	return refused
}

func (f *fixture) expectText(got, want string) {
	f.Helper()
	if !strings.Contains(got, want) || (want == "" && got != "") {
		f.Errorf("weir says %q, want %q", got, want)
	}
}

func (f *fixture) expectWritten(changes *Changes, want ...string) {
	f.Helper()
	var names []string
	for _, e := range changes.Written {
		names = append(names, e.Name)
	}
	if !slices.Equal(names, want) {
		f.Errorf("the command has written %q, want %q", names, want)
	}
}
