//go:build linux && !quick

package streamtest

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
)

func TestShellWithRelease060(t *testing.T) {
	t.Parallel()
	w := startWorld(t, 1, 1)
	released := weirtest.ReleasedProgram(t, "0.6.0")
	w.RunAsAdmin("pool", "create", "old", "--worker-cap", w.Path("old.cap"))
	byReleased := []string{"sh", "-c", `shift; exec "$0" "$@"`, released}
	w.StartHostWorker(byReleased, "old", w.Path("old.cap"), "--pool", "old", "--slots", "1", "--health-check", "0")
	w.WaitForWorker("old", "old")
	w.runSubtests(map[string]func(*world){
		"older client":             func(w *world) { shellWorksAsInRelease060(w, released, "p") },
		"older worker":             func(w *world) { shellWorksAsInRelease060(w, w.Binary, "old") },
		"older worker's artifacts": func(w *world) { checkEarlierArtifacts(w, "old") },
		"older client's artifacts": func(w *world) {
			w = w.inNewTree("echo app >.gitignore")
			w.expect("weir exec -- touch app; "+released+" exec --artifact app -- true; ls -A",
				result{Out: ".git\n.gitignore\napp\n", Err: "downloaded 1 file"})
		},
	})
}

// If the client or the worker runs release 0.6.0, a conflict between their files lasts until the
// user resolves it.
func shellWorksAsInRelease060(w *world, program, pool string) {
	w = w.inNewTree("echo 1 | tee a >b; echo deps >.gitignore")
	s := w.startPipedProgram(program, "shell", "--pool", pool)
	w.saveFile("a", "2\n")
	s.expectLine("cat a; echo lib >deps; echo 2 >b", "2\n")
	s.awaitWriteBack("b", "2\n")
	w.expect(program+" exec --pool "+pool+" -- cat deps", result{Out: "lib\n"})

	finish := s.beginLine("echo theirs >a")
	w.editTree("echo mine >../saved; mv ../saved a")
	finish()
	s.expectRepeated("the command has changed it too")
	s.expectLine("cat a; rm a", "theirs\n")
	s.expectLine("cat a", "mine\n")
	s.expectEndWith()
	w.expect("cat a", result{Out: "mine\n"})
}
