//go:build linux

package sandbox_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// A worker that restarts reports the stored exit, so that must have the changed sources too.
func TestCIStepStoresItsChangedSourcesWithItsExit(t *testing.T) {
	b := newFixture(t, container.Limits{})
	cluster := new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	dir := t.TempDir()
	testenv.Must(t, os.Mkdir(filepath.Join(dir, "build"), 0o755))
	for _, name := range []string{"build/kept", "changed", "deleted", "now-a-directory", "touched"} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte("old"), 0o644))
	}
	upload := cluster.UploadLayer(t, new(files.Stack), dir)
	const script = `test "$GITHUB_SHA $OWN" = "commit own" && printf new >changed && rm deleted now-a-directory &&
		mkdir now-a-directory && touch touched build/out`
	job := shell(script)
	job.Command.Env = []*pb.EnvVar{{Name: "OWN", Value: "own"}}
	r := w.Run(&pb.JobSpec{
		Kind: &pb.JobSpec_Sandbox{Sandbox: job}, Upload: upload.Files[0], Layers: upload, Caches: []string{"build"},
		CiRun: &pb.CIRun{ChecksSources: true, Variables: []*pb.EnvVar{{Name: "GITHUB_SHA", Value: "commit"}, {Name: "OWN", Value: "run"}}},
	})
	r.Want(files.Succeeded, "")
	for what, o := range map[string]*pb.Outcome{"exit": r.Exit, "result": r.Outcome} {
		var names []string
		for _, f := range o.GetChangedSources().GetFiles() {
			names = append(names, string(f.Name))
		}
		if !slices.Equal(names, []string{"changed", "deleted", "now-a-directory"}) {
			t.Errorf("the %s names %q", what, names)
		}
	}
}
