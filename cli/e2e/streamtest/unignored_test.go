//go:build linux

package streamtest

import "testing"

func TestUnignoredFiles(t *testing.T) {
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
			s.expectEnd("git add it to send it")
		},
	})
}
