//go:build linux && !quick

package streamtest

import (
	"syscall"
	"testing"
)

func TestUnignoredFiles(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"stay here after their directory is replaced": func(w *world) {
			w = w.inNewTree("mkdir a b; echo .env >a/.gitignore; echo secret >a/.env; echo 1 >a/x; echo 2 >b/x" + commitAll)
			w.expect(`weir exec -- sh -c 'rm -r a; mv b a'`, result{Err: "git no longer ignores a/.env"})
			w.expect(`weir exec -- ls -A a`, result{Out: "x\n", Err: "git add it to send it"})
			w.expect(`weir run -- test ! -e a/.env >/dev/null`, result{Err: "git add it to send it"})
			w.expect(`weir exec --include a/.env -- cat a/.env`, result{Out: "secret\n"})
			w.expect(`git add -N a/.env; weir exec -- cat a/.env`, result{Out: "secret\n"})
		},
		"stay here after an artifact has replaced the rules": func(w *world) {
			w = w.inNewTree("echo .env >.gitignore; echo secret >.env")
			w.expect(`weir run --artifact .gitignore -- sh -c 'echo x >.gitignore' >/dev/null`, result{Err: "git no longer ignores .env"})
			w.expect(`weir exec -- test ! -e .env`, result{Err: "git add it to send it"})
		},
		"reach no running shell": func(w *world) {
			w = w.inNewTree("echo .env >.gitignore; echo secret >.env")
			s := w.startPipedShell("shell")
			w.expect(`weir exec --fresh -- sh -c ': >.gitignore'`, result{Err: "git no longer ignores .env"})
			s.expectLine("cat .gitignore; ls -A", ".git\n.gitignore\n")
			w.saveFile(".env", "newer\n")
			s.expectLine("ls -A", ".git\n.gitignore\n")
			w.editTree("git add -N .env")
			s.expectLine("cat .env", "newer\n")
			s.expectEnd("git no longer ignores .env")
		},
		"stay on their sides during a visit to another branch": func(w *world) {
			w = w.inNewTree("echo 1 >a" + commitAll + "; git branch old; printf '.env\\ndeps\\n' >.gitignore" + commitAll)
			s := w.startPipedShell("shell")
			s.expectLine("mkdir -p deps/empty; echo lib >deps/lib", "")
			w.editTree("echo secret >.env; mkdir -p deps/mine; echo mine >deps/mine/lib; git checkout -q old")
			s.expectLine("echo 1 >deps/new; ls -A . deps", ".:\n.git\na\ndeps\n\ndeps:\nempty\nlib\nnew\n")
			s.expectEndWith("git no longer ignores .env deps/mine/lib;", `git no longer ignores "deps/lib" and 1 more in the workspace`)
			w.expect("weir exec -- sh -c 'ls -A . deps' 2>/dev/null; ls deps", result{Out: ".:\n.git\na\ndeps\n\ndeps:\nempty\nlib\nnew\nmine\n"})
			w.expect("git add -N .env; weir exec -- cat .env deps/lib 2>/dev/null", result{Out: "secret\nlib\n"})
		},
		"stay held in a stash": func(w *world) {
			w = w.inNewTree("git checkout -qb main; echo 1 >a" + commitAll + "; git branch old; echo .env >.gitignore" + commitAll)
			w.saveFile(".env", "secret\n")
			s := w.startPipedShell("shell")
			for _, step := range []string{"checkout -q old", "stash -uq", "checkout -q main", "checkout -q old", "stash pop -q"} {
				w.editTree(asSomebody + step + " >/dev/null")
				s.expectLine("grep -s secret .env", "")
			}
		},
		"stay held in a stash that is popped on another branch": func(w *world) {
			w = w.inNewTree("echo 1 >a" + commitAll + "; git branch old; printf '*.env\\ntmp/\\n' >.gitignore" + commitAll)
			w.editTree("echo secret | tee 1.env >2.env; mkdir tmp; touch tmp/a")
			s := w.startPipedShell("shell")
			for _, step := range []string{"stash -aq -- 2.env", "stash -aq", "checkout -q old", "stash pop -q"} {
				w.editTree("git " + step + " >/dev/null")
				s.expectLine("grep -s secret *.env", "")
			}
			s.expectEndWith("git no longer ignores", "1.env", "tmp/a")
			w.expect("git stash pop -q >/dev/null; weir exec -- ls", result{Out: "a\n", Err: "2.env"})
		},
		"are forgotten if they are deleted while git ignores them": func(w *world) {
			w = w.inNewTree("printf 'a\\ntmp/\\n' >.gitignore; mkdir tmp; touch a tmp/b")
			s := w.startPipedShell("shell")
			w.editTree("rm -r a tmp")
			s.expectEnd()
			w.expect("cat .git/weir-unignored", result{})
		},
		"are named at each line if the worker has an older version": func(w *world) {
			w = w.inNewTree("echo 1 >a")
			s := w.startPipedShell("shell")
			w.saveFile(".gitignore", "a\n")
			s.expectLine("true", "")
			w.editTree("echo 2 >a; rm .gitignore")
			s.expectRepeated("weir holds your newer version")
			w.editTree("git add -N a")
			s.expectLine("cat a", "2\n")
		},
		"are safe from a shell that has got them through --include": func(w *world) {
			w = w.inNewTree("echo .env >.gitignore; echo secret >.env")
			s := w.startPipedShell("shell")
			s.awaitPrompt()
			w.startSleeper("true", "--include", ".env")
			w.editTree("rm .gitignore")
			s.expectLine("rm .env", "")
			s.expectEndWith("or weir holds it")
			w.expect("cat .env", result{Out: "secret\n"})
		},
		"leave no workspace when git begins to ignore them, until they are edited or deleted": func(w *world) {
			w = w.inNewTree("mkdir d; echo 1 | tee a b >d/c")
			s := w.startPipedShell("shell")
			w.saveFile(".gitignore", "a\nb\nd/\n")
			s.expectLine("true", "")
			w.expect("weir exec -- cat a", result{Out: "1\n", Err: "git now ignores it"})
			s.expectEnd("git now ignores it")
			for range 2 {
				w.expect("weir exec -- cat a b d/c", result{Out: "1\n1\n1\n"})
			}
			w.expect("echo 2 >a; rm -r d; weir exec -- ls", result{Out: "b\n"})
		},
		"are named in a later shell if the user edits them after git has begun to ignore them": func(w *world) {
			w = w.inNewTree("mkdir d; echo 1 | tee d/a d/b >d/c; ln -s a d/link")
			s := w.startPipedShell("shell")
			w.saveFile(".gitignore", "d/\n")
			s.expectLine("true", "")
			s.expectEnd("git now ignores it")
			w.editTree("ln -sfn b d/link; touch -r d/c -d '-1 second' d/c")
			s = w.startPipedShell("shell")
			w.editTree("rm d/b")
			s.expectLine("ls d", "a\n")
			w.saveFile("d/a", "2\n")
			s.expectRepeated("weir holds your newer version")
			w.expect("weir exec -- cat d/a", result{Out: "1\n", Err: "weir holds your newer version"})
			w.editTree("git add -f d/a")
			s.expectLine("cat d/a", "2\n")
		},
		"are sent after a change of rules between sessions": func(w *world) {
			w = w.inNewTree("echo a >.gitignore; echo 1 >a")
			w.startPipedShell("shell").expectEnd()
			w.expect("rm .gitignore; weir exec -- cat a", result{Out: "1\n"})
		},
		"leave no workspace because an ended command's --include matches them": func(w *world) {
			w = w.inNewTree("echo 1 >a.env")
			s := w.startPipedShell("shell")
			w.expect("weir exec --include '*.env' -- true", result{})
			s.expectLine("true", "")
			w.saveFile(".gitignore", "*.env\n")
			s.expectLine("ls", "a.env\n")
			w.expect("weir exec -- ls", result{Out: "a.env\n", Err: "git now ignores it"})
			s.expectEnd("git now ignores it")
			w.expect("weir exec -- ls", result{Out: "a.env\n"})
		},
		"of --include leave with the last command that has asked for them": func(w *world) {
			w = w.inNewTree("echo '*.env' >.gitignore; echo 1 | tee a.env >b.env")
			s := w.startPipedShell("shell")
			first, _ := w.startSleeper("true", "--include", "a.env")
			w.expect("weir exec --include '*.env' -- cat a.env b.env", result{Out: "1\n1\n"})
			s.expectLine("ls", "a.env\n")
			w.Must(first.Process.Signal(syscall.SIGINT))
			awaitExitCode(first)
			w.saveFile("a.env", "2\n")
			w.expect("weir exec -- ls", result{})
			w.expect("weir exec --include a.env -- cat a.env", result{Out: "2\n"})
			s.expectLine("ls", "")
			s.expectEnd()
		},
	})
}
