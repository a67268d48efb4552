//go:build linux && !quick

package streamtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// withPrepare returns the world with a new working tree whose prepare step is script. In that tree
// git ignores deps.
func (w *world) withPrepare(script string) *world {
	w = w.inNewTree("echo deps >.gitignore; mkdir web; touch web/f")
	w.savePrepare(".", script)
	return w
}

func (w *world) savePrepare(dir, script string) {
	w.saveFile(dir+"/.weir.yaml", fmt.Sprintf("prepare: %q\n", script))
}

const prepareFailure = "weir: prepare has failed, so the command did not run: the program exited with code 3; --prepare= skips it\n"

func TestPrepare(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"runs once in each workspace": func(w *world) {
			w = w.withPrepare("echo 1 >>deps")
			w.expect(`weir exec -- cat deps`, result{Out: "1\n", Err: "weir: running prepare: echo 1 >>deps\n"})
			w.expect(`cd web; weir exec -- cat ../deps`, result{Out: "1\n"})
			w.expect(`weir exec --prepare 'echo 2 >>deps; false' -- true; weir exec -- cat deps`, result{Out: "1\n2\n1\n", Err: "running prepare"})
			w.expect(`weir exec --fresh -- cat deps`, result{Out: "1\n", Err: "running prepare"})
			w.expect(`weir cache clear >/dev/null; echo cat deps | weir shell`, result{Out: "1\n", Err: "running prepare"})
		},
		"is remembered for each directory": func(w *world) {
			w = w.withPrepare("echo top >>deps")
			const dir = "'-a $b'"
			w.editTree("mkdir -p -- " + dir + "/sub")
			w.savePrepare("-a $b", "echo own >>deps")
			const both = "weir exec -- cat deps; cd ./" + dir + "/sub; weir exec -- cat ../deps"
			w.expect(both, result{Out: "top\nown\n", Err: `running prepare in "-a $b"`})
			w.expect(both, result{Out: "top\nown\n"})
			w.expect("mv ./"+dir+" away; weir exec -- true; mv away ./"+dir+"; "+both, result{Out: "top\nown\n", Err: "running prepare in"})
		},
		"runs again when a source that it has read changes": func(w *world) { checkPrepareFollowsReads(w, "") },
		"lets a command join after an install": func(w *world) {
			w = w.withPrepare("cat web/f >>deps")
			s := w.startPipedShell("shell")
			s.expectLine("echo 1 >web/f; echo installed >deps", "")
			s.awaitWriteBack("web/f", "1\n")
			w.expect("weir exec -- cat deps", result{Out: "installed\n"})
			s.expectEndWith("running prepare", "web/f")
			w.expect("weir exec -- cat deps", result{Out: "installed\n1\n", Err: "prepare runs again"})
		},
		"is no list": func(w *world) {
			w = w.inNewTree("echo 'prepare: [false, true]' >.weir.yaml")
			w.expect(`weir exec -- echo ran`, result{Code: 255, Err: ".weir.yaml:1: prepare is one script"})
		},
		"streams and secrets": func(w *world) { checkPrepareStreams(w, "") },
		"fails as itself": func(w *world) {
			w = w.withPrepare("echo 1 >web/f\n(exit 3)\necho went on")
			for range 2 {
				w.expect(`weir exec -- echo ran`, result{Code: 255, Err: prepareFailure})
			}
			w.expect(`weir exec --prepare= -- cat web/f; cat web/f`, result{Err: "are undone"})
			w.expect(`weir run --keep-failed 1m -- echo ran 2>&1 | grep -c '^ran\|^went on\|^Job failed: prepare has failed'`, result{Out: "1\n"})
			w.expect(fmt.Sprint(`echo cat web/f | weir shell `, w.findLastJob().Id), result{Out: "1\n", Err: "prepare has failed"})
			w.expect(`weir exec --timeout 6s --prepare 'sleep 600' -- echo ran`, result{Code: 255, Err: "prepare was stopped"})
		},
		"runs again if its changes to sources are undone": func(w *world) {
			w = w.withPrepare("echo 1 >generated")
			w.expect(`weir exec --no-write-back -- true; weir exec -- cat generated; cat generated`, result{Out: "1\n1\n", Err: "made generated"})
			w.expect(`weir exec --no-write-back -- rm web/f; weir exec -- true 2>&1 | grep -c prepare`, result{Out: "0\n", Code: 1})
			w.savePrepare(".", "echo 1 >>deps")
			w.expect(`weir exec --no-write-back -- rm web/f; weir exec -- cat deps`, result{Out: "1\n", Err: "are undone"})
		},
		"on a terminal": func(w *world) {
			w = w.withPrepare(fmt.Sprintf("test ! -t 1; printf 'a\\nb\\n'; cat; until test -e %s/typed; do sleep 0.1; done", w.shared))
			t := w.startOnTerminal(w.Binary, "exec", "--", "echo", "ran")
			t.typeAndAwait("", "a\r\nb\r\n")
			t.typeAndAwait("\x03", "prepare was stopped")
			t.expectExit(130)
			w.expectOutcome(pb.OutcomeKind_OUTCOME_CANCELLED)
			t = w.startOnTerminal(w.Binary, "exec", "--", "sh", "-c", `read line; test -t 0 && echo "got $line"`)
			t.typeAndAwait("", "a\r\nb\r\n")
			t.typeAndAwait("ahead\n", "ahead")
			w.editTree("touch $SHARED/typed")
			t.typeAndAwait("", "got ahead")
			t.expectExit(0)
		},
		"a shell gets the edits that were saved meanwhile": func(w *world) {
			w = w.withPrepare(fmt.Sprintf("echo waiting; until test -e %s/saved; do sleep 0.1; done", w.shared))
			w.expect(`echo cat web/f | weir shell 2> >(grep -qx waiting; echo new >web/f; touch $SHARED/saved; cat >/dev/null)`, result{Out: "new\n"})
		},
		"runs in each clean build": func(w *world) {
			w = w.withPrepare("echo prepared >>deps")
			w.expect(`weir run -- cat deps 2>&1 | grep -x prepared`, result{Out: "prepared\n"})
			id := w.findLastJob().Id
			w.expect(fmt.Sprint(`weir job show `, id, ` | grep -c 'prepare  *echo prepared'`), result{Out: "1\n"})
			w.expect(fmt.Sprint(`weir exec --job `, id, ` -- cat deps`), result{Out: "prepared\n", Err: "running prepare"})
			w.runScript(fmt.Sprint(`weir job rerun `, id))
			w.expectOutcome(pb.OutcomeKind_OUTCOME_SUCCEEDED)
			w.expect(`echo FROM scratch >Dockerfile; weir job cancel $(weir run --detach --dockerfile Dockerfile) >/dev/null`, result{Err: "uploading"})
			w.expect(`weir run --prepare true --dockerfile Dockerfile`, result{Code: 2, Err: "only before a command"})
		},
		"waits for the first worker of a pool": func(w *world) {
			w = w.withPrepare("false")
			w.RunAsAdmin("pool", "create", "empty", "--worker-cap", w.Path("empty.cap"))
			w.expect(`weir job show $(weir run --detach --pool empty -- true) | grep -c 'prepare  *false'`, result{Out: "1\n", Err: "upload"})
		},
		"is named after a failure in a new workspace": func(w *world) {
			w = w.inNewTree("true")
			const clear = "weir cache clear >/dev/null 2>&1; "
			w.expect(`weir exec -- false`, result{Code: 1})
			w.expect(clear+`weir exec -- vite 2>&1 | tail -n 1 | grep -c 'the key prepare'; echo ${PIPESTATUS[0]}`, result{Out: "1\n127\n"})
			w.expect(`weir exec -- false`, result{Code: 1})
			w.expect(clear+`weir exec -- true 2>&1 | grep -c prepare`, result{Out: "0\n", Code: 1})
		},
	})
}

// checkPrepareFollowsReads runs weir exec with flags, and edits a source that prepare has read and one that it has not.
func checkPrepareFollowsReads(w *world, flags string) {
	w = w.withPrepare("cat web/f >>deps")
	command := "weir exec " + flags + " -- cat deps"
	w.expect("echo 1 | tee other >web/f; "+command, result{Out: "1\n", Err: "running prepare"})
	w.expect("echo 2 >other; echo new >>.gitignore; "+command, result{Out: "1\n"})
	w.expect("echo 2 >web/f; "+command, result{Out: "1\n2\n", Err: `prepare runs again, since "web/f" has changed`})
	w.expect(command, result{Out: "1\n2\n"})
}

// checkPrepareStreams runs weir exec with flags, and checks that the prepare script gets neither
// the command's input nor its secrets.
func checkPrepareStreams(w *world, flags string) {
	w = w.withPrepare(`cat; echo "said $WORD$WEIR_SECRETS"; ls /run/secrets/key 2>&- || echo 1 >deps`)
	command := "weir exec --fresh --env WORD=it " + flags
	w.expect(`echo input | `+command+` -- cat - deps`, result{Out: "input\n1\n", Err: "\nsaid it\n"})
	w.expect(fmt.Sprint(`weir logs `, w.findLastJob().Id, ` | grep ^said`), result{Out: "said it\n"})
	if !strings.Contains(flags, "gvisor") { // gVisor jobs cannot have a terminal
		w.expect(command+` -t -- cat deps`, result{Out: "1\r\n", Err: "\nsaid it\n"})
	}
	w.expect(command+` -- cat deps 2>&1 | tail -n 2`, result{Out: "said it\n1\n"})
	w.expect(`echo hidden >$SHARED/key; `+command+` --secret key:$SHARED/key -- sh -c 'cat deps; wc -c <$WEIR_SECRETS/key'`,
		result{Out: "1\n7\n", Err: "\nsaid it\n"})
	w.expect(command+` --prepare 'exit 3' -- echo ran`, result{Code: 255, Err: prepareFailure})
}

func TestPrepareInEveryEngine(t *testing.T) {
	testenv.NeedRoot(t)
	for _, name := range []string{"runc", "runsc", "slirp4netns", "busybox"} {
		testenv.Need(t, name, name)
	}
	w := startWorld(t, 1, 1)
	containers := []string{"--allow-sandbox", "--registry-mirror", "docker.io=http://" + enginetest.ServeBusybox(t)}
	w.startWorker("isolated", 1, append(containers, "--label", "engine=isolated", "--isolate")...)
	w.startWorker("gvisor", 1, append(containers, "--label", "engine=gvisor", "--runtime", "runsc")...)
	tests := map[string]func(*world){}
	for _, job := range []string{"isolated --network private --memory 256MiB", "isolated --image busybox --user 1000",
		"gvisor --image busybox --network private"} {
		flags := "--label engine=" + job
		tests[strings.ReplaceAll(job, "--", "")] = func(w *world) {
			checkPrepareStreams(w, flags)
			checkPrepareFollowsReads(w, flags)
			w = w.withPrepare("mkdir -p ~; echo 1 >>~/deps")
			w.expect(`for i in 1 2; do weir exec `+flags+` -- sh -c 'cat ~/deps'; done`, result{Out: "1\n1\n", Err: "running prepare"})
			if got := w.runScript(`weir run ` + flags + ` -- sh -c 'cat ~/deps'`); got.Code != 0 || !strings.Contains(got.Out, "\n1\n") {
				w.Errorf("weir run has ended with %+v", got)
			}
		}
	}
	tests["cannot choose what the worker mounts"] = func(w *world) {
		for _, swap := range []string{"mv isolation away; mkdir isolation; ln -s /etc isolation/tmp; ln -s /etc isolation/var-tmp",
			"ln -sf /etc/passwd hosts*"} {
			w := w.withPrepare("cd ..; " + swap)
			w.expect(`weir exec --label engine=isolated --network private -- echo ran`, result{Code: 255, Err: "it has moved or replaced"})
		}
	}
	w.runSubtests(tests)
}
