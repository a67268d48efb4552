//go:build linux && !quick

package streamtest

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestUnchangedArtifacts(t *testing.T) {
	t.Parallel()
	// build leaves a program with two names, a link and a note in out, and returns its job.
	build := func(w *world) (*world, uint64) {
		w = w.inNewTree("echo out >.gitignore; echo 'artifact: [out]' >.weir.yaml" + commitAll)
		w.expect(`weir exec -- sh -c 'mkdir -p out/bin; cd out; seq 9999 >bin/app; ln bin/app same; ln -s same link; echo 1 >note'`,
			result{Err: "downloaded 4 files"})
		return w, w.findLastJob().Id
	}
	expectLeftOut := func(w *world, want int64) {
		w.Helper()
		if got := w.findLastJob().Artifacts; got.GetLeftOutFiles() != want || (want == 4 && got.Bytes > 1000) {
			w.Errorf("the job's artifacts are %v, want %d left out", got, want)
		}
	}
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"are not stored again, which others are told": func(w *world) {
			w, first := build(w)
			w.expect(`weir exec --require-artifacts -- true`, result{})
			expectLeftOut(w, 4)
			job := w.findLastJob().Id
			w.expect(fmt.Sprintf(`weir logs %d | grep -c 'which job %d has stored'`, job, first), result{Out: "1\n"})
			w.expect(fmt.Sprintf(`weir job download %d $(mktemp -d -p $SHARED)`, job), result{Err: "4 files are missing"})
			w.expect(fmt.Sprintf(`weir submit --input %d -- true`, job), result{Code: 4, Err: "pass --artifact on the command line"})
			w.expect(`weir exec --artifact out -- true`, result{Err: "downloaded 4 files"})
			expectLeftOut(w, 0)
		},
		"come back if either side differs": func(w *world) {
			w, _ = build(w)
			w.expect(`rm out/note; weir exec -- true; cat out/note`, result{Out: "1\n", Err: "downloaded 1 file"})
			expectLeftOut(w, 3)
			w.expect(`weir exec --artifact= -- sh -c 'cp -p out/note old; echo 2 >out/note; touch -r old out/note; rm old'`, result{})
			w.expect(`weir exec -- true; cat out/note`, result{Out: "2\n", Err: "downloaded 1 file"})
			w.expect(`rm out/same; weir exec -- true; cmp out/same out/bin/app`, result{Err: "downloaded"})
			w.expect(`weir exec --download $SHARED/elsewhere -- true`, result{Err: "downloaded 4 files"})
		},
		"are named if they are deleted during the command": func(w *world) {
			w, _ = build(w)
			w.expect(`d=$(mktemp -d -p $SHARED); chmod 777 $d
				(until [ -e $d/begun ]; do sleep 0.05; done; rm out/note; touch $d/deleted) &
				weir exec -- sh -c "touch $d/begun; until [ -e $d/deleted ]; do sleep 0.05; done"`, result{Err: "out/note, which you still had"})
			w.expect(`weir exec -- true; cat out/note`, result{Out: "1\n", Err: "downloaded 1 file"})
		},
		"are not stored again beside a shell": func(w *world) {
			w, _ = build(w)
			s := w.startPipedShell("shell")
			s.expectLine("cat out/note", "1\n")
			w.expect(`weir exec -- cat out/note 2>/dev/null`, result{Out: "1\n"})
			expectLeftOut(w, 4)
			job, err := w.AdminClient.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: w.findLastJob().Id})
			if job.GetSpec().GetWorkspace().GetShares() == 0 {
				w.Errorf("the command has not joined the shell: %v", err)
			}
		},
	})
}
