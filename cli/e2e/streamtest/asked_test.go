//go:build linux && !quick

package streamtest

import (
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
)

func TestOnlyWhatWasAskedForComesBack(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"sound artifacts": func(w *world) {
			const flags = ` --dir sub --artifact out --artifact '*/*.xml' --artifact '!out/tmp' --download $SHARED/got -- sh -ec ` +
				`'mkdir -p out/empty reports; touch out/a out/tmp reports/r.xml other; ln out/a out/hard; ln -s a out/soft' &>/dev/null`
			for _, command := range []string{"run", "exec", "submit --upload ."} {
				w.inNewTree("mkdir sub; touch sub/a").expect(`weir `+command+flags+` && cd $SHARED/got && find * -printf '%p:%y\n' | sort | xargs; rm -r $SHARED/got`,
					result{Out: "out/a:f out/empty:d out/hard:f out/soft:l out:d reports/r.xml:f reports:d\n"})
			}
		},
		// To a client that has asked for less, this job's worker is a faulty one.
		"a file that no pattern selects": func(w *world) {
			w.expect(`weir run --artifact report --artifact deploy.sh --download $SHARED/all -- touch report deploy.sh &>/dev/null`, result{})
			var said strings.Builder
			files := treesync.FileOptions{Artifacts: []string{"report"}, Download: treesync.Destination{Dir: w.Path("download")}}
			err := files.DownloadResult(w.Context(), &cmdenv.Env{Stderr: &said}, w.AdminClient, w.findLastJob(), nil)
			if cmdenv.ExitCode(err) == 0 || !strings.Contains(said.String(), `"deploy.sh"`) || strings.Contains(said.String(), "try again") {
				w.Errorf("the download returns %v, and says %q", err, &said)
			}
			if _, err := os.Stat(files.Download.Dir); err == nil {
				w.Error("the download has written something")
			}
		},
		// A sound worker stores these as artifacts, and a faulty one unasked.
		"changes with --no-write-back": func(w *world) {
			w = w.inNewTree("echo mine >deploy.sh")
			w.expect(`weir exec --no-write-back --artifact .weir-changes -- sh -ec `+
				`'mkdir -p .weir-changes/files; touch .weir-changes/list; echo other >.weir-changes/files/deploy.sh'; cat deploy.sh`,
				result{Out: "mine\n", Err: "in spite of --no-write-back"})
		},
	})
}
