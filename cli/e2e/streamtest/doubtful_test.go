//go:build linux && !quick

package streamtest

import (
	"fmt"
	"strings"
	"testing"
)

func TestDoubtfulFiles(t *testing.T) {
	t.Parallel()
	const private, inCI = "(only its owner may read it)", "(in CI, an earlier step may have left it)"
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"stop an upload until the user decides": func(w *world) {
			w = w.inNewTree("echo hush >key; chmod 600 key")
			w.expect(`umask 022; weir run -- true`, result{Code: 2, Err: "key " + private})
			w.expect(`umask 022; weir submit --upload . -- true`, result{Code: 2, Err: "key " + private})
			w.expect(`umask 022; weir run --dry-run 2>/dev/null | grep owner`, result{Out: "  key " + private + "\n"})
			w.expect(`umask 022; weir exec --include key -- cat key`, result{Out: "hush\n"})
			w.expect(`umask 077; weir exec -- cat key`, result{Out: "hush\n"})
			w.expect(`umask 022; git add -N key; weir exec -- cat key`, result{Out: "hush\n"})
		},
		"include capabilities and the files of secrets": func(w *world) {
			w = w.inNewTree("echo hush >token")
			w.expect(`weir run --secret t:token -- true`, result{Code: 2, Err: "token (it is the file of a secret)"})
			w.expect(`cat $WEIR_CAPABILITY >notes; weir exec -- true`, result{Code: 255, Err: "notes (it is a weir capability)"})
		},
		"leave no stale copy in the workspace": func(w *world) {
			w = w.inNewTree("touch a")
			w.expect(`weir exec -- sh -c 'echo 1 >made; chmod 600 made' 2>/dev/null`, result{})
			w.expect(`umask 022; echo 2 >made; weir exec -- cat made`, result{Code: 255, Err: "made " + private})
			w.expect(`rm made; weir exec -- ls`, result{Out: "a\n"})
		},
		"are not the private files that a plain command has made": func(w *world) {
			w = w.inNewTree("mkdir sub; touch sub/a" + commitAll)
			const makeFile = ` -- sh -c 'umask 077; echo $WEIR_JOB_ID >made' 2>/dev/null; `
			for _, place := range []string{"umask 022; cd sub; ", "umask 022; cd sub; export CI=true; "} {
				w.expect(place+`weir exec`+makeFile+`weir exec -- ls; weir run -- test -s made &>/dev/null; echo $?; rm made`, result{Out: "a\nmade\n0\n"})
				for _, flag := range []string{"--secret-env TOKEN", "--include a", "--artifact 'm*'"} {
					w.expect(place+`TOKEN=hush-hush weir exec `+flag+makeFile+`weir exec -- true`, result{Code: 255, Err: "sub/made " + private})
					w.editTree("rm sub/made")
				}
			}
		},
		"are the private files of a shell that has seen another command's --include": func(w *world) {
			w = w.inNewTree("echo .env >.gitignore; echo hush >.env" + commitAll)
			s := w.startPipedShell("shell")
			s.expectLine("umask 077; echo 1 >plain", "")
			w.awaitFile("plain", "1\n")
			// The shell records a file just after it has written it.
			w.editTree(`umask 022; while weir run --dry-run 2>/dev/null | grep -q owner; do sleep 0.1; done`)
			w.expect(`umask 022; said=$(weir exec --include .env -- sh -c 'cp .env ~/env' 2>&1) || echo "$said"`, result{})
			s.expectLine("cat ~/env >copy", "")
			w.awaitFile("copy", "hush\n")
			s.expectEndWith()
			w.expect(`umask 022; weir run --dry-run 2>/dev/null | grep owner`, result{Out: "  copy " + private + "\n"})
		},
		"are not swap files": func(w *world) {
			w = w.inNewTree("touch a; printf 'b0VIM 9.1' >.a.swp; chmod 600 .a.swp")
			w.expect(`umask 022; weir exec -- ls -A`, result{Out: ".git\na\n"})
			s := w.startPipedShell("shell")
			w.editTree("cp -p .a.swp .b.swp")
			s.expectLine("ls -A", ".git\na\n")
			s.expectLine("printf 'b0VIM 9.1' >.c.swp", "")
			w.awaitFile(".c.swp", "b0VIM 9.1")
			w.editTree("mkdir listed-again")
			s.expectLine("rm .c.swp", "")
			s.expectEndWith()
			w.editTree("test ! -e .c.swp")
		},
		"are all in CI, except those that weir has written": func(w *world) {
			w = w.inNewTree("mkdir sub; touch sub/a" + commitAll)
			const step = "export CI=true; cd sub; "
			w.expect(step+`weir run --artifact out -- sh -c 'echo 1 >out' >/dev/null`, result{Err: "downloaded 1 file"})
			w.expect(step+`weir exec -- sh -c 'echo 2 >made; cat out' 2>/dev/null`, result{Out: "1\n"})
			w.expect(step+`job=$(weir run --detach --artifact b -- sh -c 'echo 3 >b'); weir job wait $job >&2; weir job download $job more >&2`,
				result{Err: "downloaded 1 file"})
			w.expect(step+`weir exec -- cat out made more/b`, result{Out: "1\n2\n3\n"})
			w.expect(step+`echo hush >>out; weir exec -- true`, result{Code: 255, Err: "sub/out " + inCI})
			w.expect(step+`weir run -- true`, result{Code: 2, Err: "sub/out " + inCI})
			w.expect(step+`weir submit --upload . -- true >/dev/null`, result{Err: "job"})
		},
		"are listed by directory in CI": func(w *world) {
			w = w.inNewTree("mkdir src; touch src/a" + commitAll)
			w.editTree(`umask 022; mkdir -p deps/lib src/gen; touch deps/lib/{1..30} deps/lib/key src/b src/gen/c; chmod 600 deps/lib/key
				git init -q second; touch second/d; git -C second add d`)
			const step = "umask 022; export CI=true; "
			list := "  deps/lib/key " + private + "\n"
			for _, name := range []string{"deps/", "second/", "src/b", "src/gen/"} {
				list += "  " + name + " " + inCI + "\n"
			}
			w.expect(step+`weir run -- true`, result{Code: 2, Err: "may hold secrets:\n" + list + "Add what"})
			w.expect(step+`weir run --dry-run 2>/dev/null | grep -E 'owner|earlier step'`, result{Out: list})
			w.expect(step+`weir run --dry-run -o json=v2 2>/dev/null | grep -o 'earlier step' | wc -l`, result{Out: "33\n"})
			w.expect(step+`CI=false weir exec --include deps/lib/key -- ls second`, result{Out: "d\n"})
		},
		"give a CI system's runner no command": func(w *world) {
			w = w.inNewTree("echo '*.log' >.gitignore" + commitAll)
			w.editTree(`touch ::error::a '##[error]b' '##[error]c.log' $'d\n::error::e'`)
			const countBoth = ` >$SHARED/said 2>&1; grep -q error $SHARED/said && grep -cE '^ *::|##\[' $SHARED/said; true`
			for _, command := range []string{"run -- true", "exec -- true", "run --dry-run", "run --dry-run -o json=v2", "submit --upload . -- true"} {
				w.expect("CI=true weir "+command+countBoth, result{Out: "0\n"})
			}
		},
		"hold a line at a terminal": func(w *world) {
			w = w.inNewTree("touch a" + commitAll)
			first := w.startOnTerminal(w.Binary, "shell")
			first.typeAndAwait("echo ready$((1+1))\n", "ready2")
			second := w.startOnTerminal(w.Binary, "shell", fmt.Sprint(w.findLastJob().Id))
			second.typeAndAwait("echo ready$((1+1))\n", "ready2")
			for i, t := range []*terminal{first, second} {
				name := fmt.Sprint("test", i)
				w.editTree("umask 077; echo hush >" + name)
				t.typeAndAwait("touch dropped\n", "your line waits, since the worker lacks "+name)
				t.typeAndAwait("\x03", "^C")
				t.typeAndAwait("cat "+name+"\n", "your line waits, since the worker lacks "+name)
				w.editTree("chmod 644 " + name)
				t.typeAndAwait("", "hush")
			}
			second.typeAndAwait("exit\n", "")
			second.expectExit(0)
			first.typeAndAwait("test ! -e dropped; exit\n", "")
			first.expectExit(0)
		},
		"end a shell without a terminal": func(w *world) {
			w = w.inNewTree("touch a" + commitAll)
			first := w.startPipedShell("shell")
			second := w.startPipedShell("shell", fmt.Sprint(w.findLastJob().Id))
			w.editTree("umask 077; echo hush >key")
			for _, s := range []*pipedShell{second, first} {
				_, err := fmt.Fprintf(s.lines, "touch %s/ran\n", w.shared)
				w.Must(err)
				w.Must(s.lines.Close())
				if code := awaitExitCode(s.cmd); code == 0 || !strings.Contains(s.errs.String(), "a line did not run, since the worker lacks key") {
					w.Errorf("exit code %d and %q", code, &s.errs)
				}
			}
			w.editTree("test ! -e $SHARED/ran")
		},
		"reach no running command": func(w *world) {
			w = w.inNewTree("touch a" + commitAll)
			s := w.startLiveShell()
			w.editTree("touch later; (umask 077; echo hush >key)")
			s.expectLine("ls", "a\nlater\n")
			w.editTree("cat $WEIR_CAPABILITY >later")
			s.expectLine("cat later", "")
			w.expect(`weir exec --include key --include later -- cat key 2>/dev/null`, result{Out: "hush\n"})
			s.expectLine("ls key 2>/dev/null", "")
			w.editTree("chmod 644 key")
			s.expectLine("cat key", "hush\n")
			s.expectEndWith("only its owner may read it", "it is a weir capability")
		},
	})
}
