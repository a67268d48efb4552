//go:build linux && !quick

package streamtest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestOrdinaryHabits(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"a log in the tree": func(w *world) {
			w.inNewTree("echo 1 >a").expect(`weir run -- cat a >build.log 2>&1 && grep -c -e ^1$ -e 'at one moment: build.log' build.log`, result{Out: "2\n"})
		},
		"a log that keeps growing": func(w *world) {
			w = w.inNewTree("true")
			w.expect(`i=0; while echo $((++i)); do sleep 0.001; done >log & trap "kill $!" EXIT; until [ -s log ]; do :; done
				check='seq $(wc -l <log) | cmp - log'
				{ weir exec -- sh -c "$check" && weir run --request-key growing -- sh -c "$check"; } >/dev/null 2>&1`, result{})
		},
		"a directory in place of a file": func(w *world) {
			w.inNewTree("echo 1 >a"+commitAll).expect(`rm a && mkdir a && echo 2 >a/b && weir exec -- cat a/b`, result{Out: "2\n"})
		},
		"a file that is no longer ignored": func(w *world) {
			w = w.inNewTree("echo lock >.gitignore" + commitAll)
			w.expect(`weir exec -- sh -c ': >.gitignore; echo 1 >lock' && cat lock`, result{Out: "1\n", Err: "changed .gitignore; made lock"})
		},
		"a moved directory with a tracked file that git would ignore": func(w *world) {
			w = w.inNewTree("mkdir -p old/data && echo 1 >old/a && echo 2 >old/data/b && echo data >old/.gitignore && git add -f ." + commitAll)
			w.expect(`weir exec -- git mv old new && cat new/a old/data/b`, result{Out: "1\n2\n", Err: `moved it to "new/data/b"`})
		},
		"a move to a name that the user has taken": func(w *world) {
			w = w.inNewTree("echo 1 >a && echo 2 >b")
			w.expect(`weir exec -- sh -c 'cat >/dev/null; mv a b' < <(head -c 1M /dev/zero; echo mine >b) && cat a b`,
				result{Out: "1\nmine\n", Err: `moved it to "b"`})
		},
		"an old file under the name of a deleted one": func(w *world) {
			w = w.inNewTree("echo out >.gitignore && echo 1 >a && echo 2 >b && echo 3 >c && touch -d 2020-01-01 b c")
			const build = `weir exec -- sh -c 'test out -nt a || cp a out; cat out'`
			w.expect(build+` && rm a && weir exec -- true`, result{Out: "1\n"})
			w.expect(`mv b a && `+build+` && weir exec -- rm a`, result{Out: "2\n", Err: "has an old time"})
			w.expect(`mv c a && `+build, result{Out: "3\n", Err: "has an old time"})
		},
		"a moved directory with the user's ignored files": func(w *world) {
			w = w.inNewTree("mkdir old && echo '*.o' >.gitignore && touch old/a old/a.o")
			w.expect(`weir exec -- mv old new && ls old`, result{Out: "a.o\n", Err: "it stays for files that were not sent"})
		},
		"a directory that cannot make way keeps its rules and its moved files": func(w *world) {
			w = w.inNewTree("mkdir d Up && echo .env | tee d/.gitignore >Up/.gitignore && touch d/.env Up/.env && echo 1 >d/a && echo 2 >f")
			w.expect(`weir exec -- sh -c 'mv d/a a; rm -r d; mv a d' && cat d/.gitignore d/a`, result{Out: ".env\n1\n", Err: `moved it to "d"`})
			w.expect(`weir exec -- sh -c 'rm -r d; mv f d; mkdir f; echo 3 >f/b' && cat f`, result{Out: "2\n", Err: `moved it to "d"`})
			w.expect(`weir exec -- mv Up up && cat Up/.gitignore`, result{Out: ".env\n", Err: "Up/.gitignore"})
		},
		"an output that only the user's rules go on ignoring": func(w *world) {
			w = w.inNewTree("mkdir d && touch .gitignore && weir exec -- sh -c 'mkdir d/out; echo 1 >d/out/a' 2>/dev/null")
			w.expect(`echo out >.gitignore && weir exec -- cat d/out/a`, result{Out: "1\n"})
			w.expect(`: >.gitignore && echo '*' >d/.gitignore && weir exec -- cat d/out/a`, result{Out: "1\n", Err: "git ignores it here"})
		},
		"an output that the user has touched, and alone goes on ignoring": func(w *world) {
			w = w.inNewTree("mkdir d && touch .gitignore && weir exec -- sh -c 'echo 1 >d/a' 2>/dev/null")
			w.expect(`echo a >.gitignore && weir exec -- true && touch -d 2020-01-01 d/a`, result{})
			w.expect(`: >.gitignore && echo '*' >d/.gitignore && weir exec -- cat d/a`, result{Out: "1\n", Err: "git ignores it here"})
		},
		"a deleted directory that only the workspace's rules ignore": func(w *world) {
			w = w.inNewTree("mkdir -p d/sub && touch d/sub/a")
			w.expect(`weir exec -- sh -c 'echo "*" >d/.gitignore; touch d/sub/a.o'`, result{})
			w.expect(`rm -r d/sub && weir exec -- test ! -e d/sub`, result{Err: "empty workspace"})
		},
		"a new mode keeps the time": func(w *world) {
			w = w.inNewTree("touch -d 2020-01-01 made && touch -d 2021-01-01 input")
			w.expect(`weir exec -- chmod +x made && test -x made -a made -ot input`, result{Err: "changed made"})
		},
		"what is no file comes back too, or weir says that it does not": func(w *world) {
			w = w.inNewTree("touch -d 2020-01-01 input && touch -d 2021-01-01 made")
			w.expect(`weir exec -- touch input && test input -nt made`, result{})
			w.expect(`weir exec -- mkdir -p new/empty && test -d new/empty`, result{Err: "made new/empty"})
			w.expect(`weir exec -- chmod 600 made`, result{Err: `the permissions of "made"`})
		},
		"a shell in the list of jobs": func(w *world) {
			w = w.inNewTree("git remote add origin https://example.org/acme/api.git")
			w.expect(`weir shell </dev/null; weir jobs -n 1 | grep -c ' acme/api .* shell$'; weir jobs -n 1 -o json=v2 | grep -c -e acme -e '"spec": {'`,
				result{Out: "1\n0\n", Code: 1})
		},
		"a brief run": checkBriefRun,
		"an artifact in place of a directory": func(w *world) {
			w = w.inNewTree("mkdir out && echo mine >out/a")
			w.expect(`weir run --artifact out --artifact z -- sh -c 'rm -r out; echo 1 >out; echo 2 >z' >/dev/null; cat out/a z`,
				result{Out: "mine\n2\n", Err: "it is a directory with files here"})
		},
		"absolute paths as arguments": func(w *world) {
			w = w.inNewTree("mkdir sub && echo 1 >a")
			w.expect(`weir exec --local-paths -- true "$PWD/a:$PWD/b"`, result{Err: "only whole arguments"})
			w.expect(`cd sub && weir exec --local-paths -- cat "$OLDPWD/a"`, result{Out: "1\n"})
			w.expect(`weir exec --local-paths -- env -C / cat "$PWD/a"`, result{Out: "1\n"})
			w.expect(`weir exec --local-paths -- sh -c 'ln -s "$1" sub/link && cat sub/link; rm sub/link' sh "$PWD/a"`, result{Out: "1\n"})
			w.expect(`test "$(weir exec -- echo "$PWD/a")" = "$PWD/a"`, result{Err: "--local-paths"})
		},
		"downloads keep a copy": func(w *world) {
			w = w.inNewTree("echo sent >notes")
			w.expect(
				`weir run --artifact notes -- sh -c 'echo built >notes' >/dev/null; cat notes ~/.cache/weir/replaced/*/notes; rm -r ~/.cache/weir/replaced`,
				result{Out: "built\nsent\n", Err: "your versions stay"})
			download := fmt.Sprint("weir job download ", w.findLastJob().Id, " .")
			w.expect(download+` 2>&1 | grep -c 'your versions'`, result{Out: "0\n", Code: 1})
			w.expect(`echo mine >notes; `+download+`; cat notes ~/.cache/weir/replaced/*/notes`, result{Out: "built\nmine\n", Err: "your versions stay"})
		},
	})
}

// The test simulates a power cut on the client by copying the image of a mounted disk. It first
// syncs an unrelated file, which commits the ext4 journal as its timer would. File names are then
// on disk, but unsynced data is not.
func TestPowerCutOnTheClient(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "mkfs.ext4", "e2fsprogs")
	w := startWorld(t, 1, 1)
	const script = `
cd $SHARED; mkdir disk; truncate -s 32M before; mkfs.ext4 -q before
mount -o loop,noauto_da_alloc before disk || exit 77
export XDG_CACHE_HOME=$SHARED/disk/cache
git init -q disk/tree; cd disk/tree
for name in changed moved deleted artifact edited; do echo old >$name; done
weir exec -- true; git add .; sync -f .

echo new 1<>edited; sleep 2.1 # from then on, weir trusts the stamp
weir exec -- sh -c 'echo new >changed; mv moved there; rm deleted' 2>/dev/null
weir run --artifact artifact -- sh -c 'echo new >artifact' >/dev/null 2>&1
touch ../other; sync ../other; cp $SHARED/before $SHARED/after

cd $SHARED; umount disk; mount -o loop after disk
echo another >boot; mount --bind boot /proc/sys/kernel/random/boot_id
cd disk/tree; cat changed there artifact; cat ../cache/weir/replaced/*/{changed,moved,deleted,artifact}
weir exec -- sh -c 'git ls-files | wc -l; cat edited' 2>/dev/null | diff - <(echo 5; cat edited)`
	got := weirtest.Run(w.TB, w.command("unshare", "--mount", "--propagation", "private", "bash", "-ec", script))
	if got.Code == 77 {
		testenv.Missing(t, "a loop device")
	}
	if want := (result{Out: "new\nold\nnew\n" + "old\nold\nold\nold\n"}); got != want {
		t.Errorf(" got %+v\nwant %+v", got, want)
	}
}

var uploadCount = regexp.MustCompile(`(?:weir: uploading \S+|Unpacked the uploaded directory): (.*)`)

func checkBriefRun(w *world) {
	w = w.inNewTree("echo app >.gitignore; echo mine >app; printf 'prepare: mkdir -p out/made\\ncache: [out]\\nartifact: [app]\\n' >.weir.yaml")
	t := w.startOnTerminal(w.Binary, "run", "--", "sh", "-c", "echo built | tee app")
	t.typeAndAwait("", "your versions stay")
	t.expectExit(0)
	if shown := dropDelayNotices(t.shown.String()); strings.Count(shown, "\n") > 5 || !strings.Contains(shown, "built\r\n") {
		w.Errorf("a successful run shows\n%s", shown)
	}

	piped := w.runScript("weir run -- true 2>&1").Out
	counts := uploadCount.FindAllStringSubmatch(piped, -1)
	if len(counts) != 2 || counts[0][1] != counts[1][1] || !strings.Contains(piped, "\nJob succeeded\n") {
		w.Errorf("a pipe needs the whole log, and one size of the upload:\n%s", piped)
	}
}
