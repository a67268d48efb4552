//go:build linux && !quick

package streamtest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// inNewTree returns the world with a working tree of its own, in which a script has run.
func (w *world) inNewTree(script string) *world {
	own := *w
	own.tree = w.TempDir()
	own.expect("git init -q -b main && git config user.name weir && git config user.email weir@localhost && "+script, result{})
	return &own
}

const commitAll = " && git add -A && git commit -qm one"

func TestWorkspace(t *testing.T) {
	t.Parallel()
	startWorld(t, 1, 2).runSubtests(map[string]func(*world){
		"keeps ignored files and the home until --fresh": func(w *world) {
			w = w.inNewTree("echo kept >.gitignore")
			w.expect(`weir exec -- sh -c 'echo 1 >kept; echo 2 >~/kept; exit 3'`, result{Code: 3})
			w.expect(`weir exec -- sh -c 'cat kept ~/kept'; ls`, result{Out: "1\n2\n"})
			w.expect(`weir exec --fresh -- sh -c 'ls . ~ | grep -c kept'`, result{Out: "0\n", Code: 1})
		},
		"has the name of the user's directory, if that is free": func(w *world) {
			w = w.inNewTree("git init -q 'my app' && git init -q home")
			const showName = `weir exec -- sh -c 'basename "$PWD"; test "$PWD" = "$WEIR_CHECKOUT"'`
			w.expect(`cd 'my app' && `+showName+` && `+showName+` && cd ../home && `+showName, result{Out: "my app\nmy app\ncheckout\n"})
		},
		"goes with cache clear": func(w *world) {
			w = w.inNewTree("echo kept >.gitignore && weir exec -- touch kept")
			w.expect(`weir cache clear >/dev/null 2>&1; weir exec -- ls`, result{Err: "starts with an empty workspace"})
		},
		"belongs to one client and one tree": func(w *world) {
			w = w.inNewTree("echo kept >.gitignore && weir exec -- touch kept")
			w.RunAsAdmin("client", "add", "other", "--file", w.shared+"/other.cap")
			w.expect(`weir exec --connect $SHARED/other.cap -- ls`, result{Err: "empty workspace"})
			job, err := w.AdminClient.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: w.findLastJob().Id})
			w.Must(err)
			spec := job.Spec
			spec.Streams = false
			if _, err := w.AdminClient.Submit(w.Context(),
				&pb.SubmitRequest{Pool: "p", Client: "other", Spec: spec}); err == nil ||
				!strings.Contains(err.Error(), "private to its client") {
				w.Errorf("an admin has submitted a job with a workspace: %v", err)
			}
			w.expect(`cp -r . $SHARED/copy && cd $SHARED/copy && weir exec -- ls`, result{})
			w.expect(`weir exec -- ls`, result{Err: "empty workspace, since its own has missed a command"})
		},
		"notices an edit that keeps size and time": func(w *world) {
			w = w.inNewTree("echo 1 >a && touch -d 2020-01-01 a && sleep 2.1 && weir exec -- true")
			w.expect(`echo 2 >a && touch -d 2020-01-01 a && weir exec -- cat a && weir run -- cat a 2>&1 | grep -x 2`, result{Out: "2\n2\n"})
		},
		"makes a stale generated file again": func(w *world) {
			w = w.inNewTree(`printf 'out: in\n\t@cp in out\n' >Makefile && echo 1 >in && weir exec -- make 2>/dev/null`)
			w.expect(`echo old >out && touch -d 2020-01-01 out && weir exec -- make && cat out`, result{Out: "1\n", Err: "changed out"})
		},
		"runs in an ignored directory, and sends what --include names": func(w *world) {
			w = w.inNewTree(`printf 'build\n.env\n' >.gitignore && mkdir build && echo 1 >.env`)
			w.expect(`cd build && weir exec --include ../.env -- cat ../.env`, result{Out: "1\n"})
			w.expect(`weir exec --include .env -- sh -c 'echo 2 >.env' && cat .env`, result{Out: "1\n", Err: "git ignores it"})
			w.expect(`weir exec --include .env -- cat .env`, result{Out: "2\n", Err: "keeps a command's version"})
			w.expect(`weir exec -- test -e .env`, result{Code: 1})
			w.expect(`weir exec --include .typo -- true`, result{Code: 255, Err: "matches no file"})
		},
		"writes back, and keeps what it replaces": func(w *world) {
			w = w.inNewTree("echo 1 >a && echo 1 >b && mkdir d && echo 1 >d/c && echo 1 >f && echo out >.gitignore" + commitAll)
			w.expect(`weir exec --artifact out -- sh -c 'echo 2 >a; chmod +x b; rm -r d f; echo 2 >d; mkdir f; ln -s ../a f/l; echo 3 >out'`,
				result{Err: "changed a b; made d f/l; deleted d/c f; your versions stay"})
			w.expect(`cat a d f/l out ~/.cache/weir/replaced/*/d/c && test -x b && ls -A`, result{Out: "2\n2\n2\n3\n1\n.git\n.gitignore\na\nb\nd\nf\nout\n"})
			w.expect(`weir exec --no-write-back -- rm a && weir exec -- cat a`, result{Out: "2\n", Err: "are undone"})
		},
		"leaves alone what was edited meanwhile": func(w *world) {
			w = w.inNewTree("echo 1 >a && echo 1 >b")
			w.expect(
				`mkfifo $SHARED/go && weir exec -- sh -c 'echo up; read; echo 2 >a; echo 2 >c; rm b' <>$SHARED/go | { read; echo mine | tee a b >c; echo >$SHARED/go; }; cat a b c`,
				result{Out: "mine\nmine\nmine\n", Err: "you have changed it meanwhile"})
		},
		"returns nothing after Ctrl-C or a commit": func(w *world) {
			w = w.inNewTree("echo 1 >a && echo kept >.gitignore" + commitAll)
			c, _ := w.startSleeper("echo 2 >a; touch kept")
			w.Must(c.Process.Signal(syscall.SIGINT))
			awaitExitCode(c)
			w.expect(`cat a && weir exec -- cat a kept`, result{Out: "1\n1\n", Err: "are undone"})
			const git = "git -c user.name=a -c user.email=a@localhost"
			w.expect(`weir exec -- sh -c 'echo 3 >a; `+git+` commit -qam two' && cat a`, result{Out: "1\n", Err: "has moved HEAD"})
			w.expect(fmt.Sprint("weir job download ", w.findLastJob().Id,
				" $SHARED/saved 2>/dev/null; cat $SHARED/saved/.weir-changes/files/a"), result{Out: "3\n"})
			w.expect(`echo 4 >a && weir exec -- `+git+` stash -q 2>&1 | grep -c 'or the stash'; cat a`, result{Out: "1\n4\n"})
			w.expect(`weir exec -- sh -c 'git log --format=%s; git stash list; git status -s' 2>/dev/null`, result{Out: "one\n M a\n"})
		},
		"sends files as git would commit them": func(w *world) {
			w = w.inNewTree(`printf '#!/bin/sh\necho 1\n' >s && chmod +x s` + commitAll +
				` && git config core.autocrlf true && git config core.fileMode false && rm s && git checkout -q s && chmod -x s`)
			w.expect(`weir exec -- sh -c './s; git status -s; echo "# new" >>s' 2>/dev/null; cat s`, result{Out: "1\n#!/bin/sh\r\necho 1\r\n# new\r\n"})
			w.expect(`weir run -- ./s 2>&1 | grep -c 'core.autocrlf.*core.fileMode'`, result{Out: "1\n"})
		},
		"keeps a mode that git ignores": func(w *world) {
			w = w.inNewTree(`printf '#!/bin/sh\necho ran\n' >s` + commitAll + " && git config core.fileMode false")
			w.expect(`weir exec -- chmod +x s && weir exec -- sh -c './s; git status -s' && chmod -x s && echo >>s && weir exec -- ./s`,
				result{Out: "ran\nran\n", Err: "changed s"})
			w.expect(`git add --chmod=+x s && weir exec -- ./s && git add --chmod=-x s && weir exec -- test ! -x s`, result{Out: "ran\n"})
		},
		"mends what was changed on the worker between commands": func(w *world) {
			w = w.inNewTree("mkdir d && echo 1 | tee d/cleaned >truncated && weir exec -- true")
			w.expect(
				`find $SHARED/.. -path '*/checkout/*' \( -name truncated -exec truncate -s 0 {} + -print -o -name cleaned -delete -print \) 2>/dev/null | wc -l;
				weir exec -- cat d/cleaned truncated`, result{Out: "2\n1\n1\n"})
			const showTime = "weir exec -- stat -c %y truncated"
			w.expect(`before=$(`+showTime+
				`); find $SHARED/.. -path '*/checkout/truncated' -exec chmod g+w {} + 2>/dev/null; test "$before" = "$(`+
				showTime+`)"`, result{})
		},
		"undoes what was moved or added on the worker between commands": func(w *world) {
			w = w.inNewTree("mkdir linked && echo 1 >linked/a" + commitAll + " && weir exec -- true")
			const meddle = `cd "$1/.." && mv linked moved && ln -s moved linked && touch stray && : >.git/index`
			w.expect(`find $SHARED/.. -path '*/checkout/linked' 2>/dev/null | xargs sh -c '`+meddle+`' - &&
				weir exec -- sh -c 'ls; find linked -type f; git status -s' && git status -s`, result{Out: "linked\nlinked/a\n"})
		},
		"undoes what a command's own ignore rules have hidden": func(w *world) {
			w = w.inNewTree("echo '*.o' >.gitignore")
			w.expect(`weir exec --no-write-back -- sh -c 'touch a.o new.c; echo new.c >>.gitignore' && weir exec -- ls && ls`,
				result{Err: "empty workspace, since the last command has changed"})
		},
		"keeps outputs whose ignore rule has come back and gone": func(w *world) {
			w = w.inNewTree("echo stamp >.gitignore" + commitAll + " && weir exec -- sh -c 'touch stamp gen; echo gen >>.gitignore' 2>/dev/null")
			w.expect(`git checkout -q .gitignore && weir exec -- ls`, result{Out: "gen\nstamp\n", Err: "made gen"})
		},
		"starts again if its ignore rules were changed between commands": func(w *world) {
			w = w.inNewTree("mkdir ruled && echo '*.o' >ruled/.gitignore && weir exec -- touch ruled/a.o")
			w.expect(`find $SHARED/.. -path '*/checkout/ruled/.gitignore' -delete 2>/dev/null; weir exec -- ls -A ruled`,
				result{Out: ".gitignore\n", Err: "its own is damaged"})
		},
		"changes nothing if a directory is read-only": func(w *world) {
			w = w.inNewTree("mkdir locked && touch a locked/b")
			const asUser = "$(test $(id -u) = 0 && echo setpriv --bounding-set=-dac_override) "
			w.expect(`chmod 555 locked; `+asUser+`weir exec -- mv a locked; echo $?; chmod 755 locked; ls`,
				result{Out: "255\na\nlocked\n", Err: "nothing was changed"})
		},
		"returns no outputs of a directory that was renamed": func(w *world) {
			w = w.inNewTree("mkdir old && echo out >old/.gitignore && echo '*.o' >.gitignore && weir exec -- sh -c 'mkdir old/out; touch old/out/a old/b.o'")
			w.expect(`mv old new && weir exec -- ls && ls`, result{Out: "new\nnew\n", Err: `the ignored files in "old"`})
		},
		"follows ignore rules that a command adds, in any case": func(w *world) {
			w = w.inNewTree("git config core.ignoreCase true && weir exec -- touch a 2>/dev/null")
			w.expect(`weir exec -- sh -c 'printf "a\nb\n" >.gitignore; touch B' 2>&1 && weir exec --env LC_ALL=C -- ls a B`,
				result{Out: "weir: made .gitignore\nB\na\n"})
		},
		"writes back odd things": func(w *world) {
			w = w.inNewTree("echo '*.o' >.gitignore && mkdir d && touch a d/f d/mine.o && { chown 1:1 a 2>/dev/null; stat -c %u:%g a >.git/owner; }")
			w.expect(`weir exec -- sh -c 'echo 1 >a; ln -s . self; touch "$(printf "\033c")"' && stat -c %u:%g a | cmp - .git/owner`,
				result{Err: "changed a; made ' c' self;"})
			w.expect(`weir exec -- sh -c 'rm -r d; touch d'`, result{Err: "it is a directory here"})
			w.expect(`weir exec -- test -d d`, result{Err: "are undone"})
		},
		"gives git the local answers in odd states": checkGitAnswersInOddStates,
		"keeps an output that becomes ignored, and returns one that stops being so": func(w *world) {
			w = w.inNewTree("echo b >.gitignore && weir exec -- sh -c 'mkdir d; echo 1 | tee d/a >b' 2>/dev/null")
			w.expect(`echo d >.gitignore && weir exec -- cat d/a && cat b`, result{Out: "1\n1\n", Err: "made b"})
		},
		"returns moved directories, new repositories and tracked ignored files": func(w *world) {
			w = w.inNewTree(
				`mkdir gen lib dist && touch gen/old lib/a dist/app && echo 1 >key && chmod 600 key` + commitAll +
					` && printf 'dist\nbuild\n' >.gitignore && rm -r dist`)
			w.expect(`weir exec -- sh -c 'mkdir -p build/gen; touch build/gen/new' &&
				weir exec -- sh -c 'rm -r gen; mv build/gen .; mv lib pkg; git init -q pkg; mkdir dist; touch dist/app dist/other; mv key moved; git gc -q 2>&-; true'; stat -c %a moved`,
				result{Out: "600\n", Err: "made dist/app gen/new moved pkg/a; deleted gen/old key lib/a"})
			w.expect(`git add -N moved; weir exec -- test -d pkg/.git && rm -r pkg && weir exec -- test ! -e pkg`, result{Err: `the ignored files in "pkg"`})
		},
		"has the user's empty directories": func(w *world) {
			w = w.inNewTree("echo skipped >.gitignore && mkdir -p a/b/c a/skipped/d && touch a/f")
			w.expect(`weir exec -- find a | sort; rmdir a/b/c; weir exec -- ls a/b`, result{Out: "a\na/b\na/b/c\na/f\n"})
			w.expect(`touch a/b/g && git add a && rm a/b/g && weir exec -- ls a/b`, result{})
		},
		"says when a change was left out, and lets no artifact replace a source": func(w *world) {
			w = w.inNewTree("echo 1 >a && mkdir sub && git update-index --add --cacheinfo 160000,$(git hash-object a),sub")
			w.expect(`weir exec -- sh -c 'touch sub/f b'; ls b sub`, result{Out: "b\n\nsub:\n", Err: "is not checked out here"})
			w.expect(`weir exec -- ls sub`, result{Out: "f\n"})
			w.expect(`weir exec --no-write-back --artifact a -- sh -c 'echo 2 >a'; cat a`, result{Out: "1\n", Err: "one of your sources"})
		},
		"lets no earlier artifact replace the user's file": func(w *world) {
			checkEarlierArtifacts(w)
			w = w.inNewTree("echo app >.gitignore")
			w.expect(`weir exec -- sh -c 'echo old >app'; echo mine >app; weir exec --artifact app -- touch new; cat app`,
				result{Out: "mine\n", Err: "kept your app"})
			w.startSleeper("", "--live")
			w.expect(`weir exec --artifact app -- true; cat app`, result{Out: "mine\n", Err: "kept your app"})
			w.expect(`weir exec --artifact app -- sh -c 'echo joined >app'; cat app`, result{Out: "joined\n", Err: "downloaded 1 file"})
		},
		"protects an edit from a download through a link": func(w *world) {
			w = w.inNewTree("mkdir -p real/sub && echo 1 | tee real/a >real/sub/b && ln -s real/sub link && mkfifo -m 666 $SHARED/edited")
			w.expect(`cd link && weir run --dir .. --artifact a --download .. -- sh -c "echo up; cat $SHARED/edited; echo 2 >a" 2>&1 |
				{ while read -r line && [ "$line" != up ]; do :; done; echo mine >../a; : >$SHARED/edited; grep -c 'you have changed it'; }; cat ../a`,
				result{Out: "1\nmine\n"})
		},
		"accepts --include-git for a Dockerfile without a repository": func(w *world) {
			w = w.inNewTree("mkdir -p sub false/.git && echo FROM scratch | tee sub/Dockerfile >false/Dockerfile")
			for _, dir := range []string{"sub", "false"} {
				w.expect(`weir job cancel $(weir submit --detach --dockerfile Dockerfile --include-git --upload `+dir+`) >/dev/null`,
					result{Err: "is not the top of a git repository"})
			}
		},
		"gives git the local answers": checkGitAnswers,
		"leaves .git out where it is not wanted, or is no repository": func(w *world) {
			w = w.inNewTree(`echo 1 >a && mkdir -p false/.git`)
			w.expect(`weir run --include-git=false -- test ! -e .git >/dev/null 2>&1`, result{})
			w.expect(`echo 'include-git: true' >.weir.yaml; weir submit --upload . -- test ! -e .git >/dev/null`, result{Err: "weir submit ignores .weir.yaml"})
			w.expect(`cd false && touch a && weir run -- test -e a >/dev/null`, result{Err: "the job gets no .git"})
		},
		"renews version stamps, and keeps files that git has lost": func(w *world) {
			w = w.inNewTree(`echo '*.id' >.gitignore && echo 1 >a` + commitAll + ` && echo 2 >a` + commitAll + ` && echo 3 >a` + commitAll)
			w.expect(`weir exec -- touch x.id && git -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m new &&
				weir exec -- find .git/index .git/logs/HEAD -newer x.id`, result{Out: ".git/index\n.git/logs/HEAD\n"})
			w = w.inNewTree(`echo 0 >old && echo 1 >a` + commitAll + ` && git rm -q old` + commitAll + ` && echo 2 >a` + commitAll)
			w.expect(`weir exec -- git restore --source=HEAD~2 . || cat a`, result{Out: "2\n", Err: "git has lacked history"})
			w.expect(`weir exec -- sh -c '{ echo; git show HEAD~2:old; } >a' || cat a`, result{Out: "2\n", Err: "git has lacked history"})
			w.expect(`weir exec -- sh -c 'git show HEAD~2:old 2>&- || true'`, result{Code: 255, Err: "may have checked nothing; weir withholds a file that"})
			w.expect(`weir run -- sh -c 'git show HEAD~2:old 2>&-' 2>&1 | grep -c 'may have checked nothing; weir has held back old'`,
				result{Out: "1\n"})
		},
		"keeps files whose filter git lacks, and says that the index stays": func(w *world) {
			w = w.inNewTree(
				`git config filter.case.clean 'tr a A' && git config filter.case.smudge 'tr A a' && echo 'f filter=case' >.gitattributes && echo a >f` +
					commitAll)
			w.expect(`weir exec -- git checkout -q . && cat f`, result{Out: "a\n", Err: "git has lacked history or a filter"})
			w.expect(`weir exec -- sh -c 'mkdir -p .git/lfs/logs && touch .git/lfs/logs/1.log && rm f' && cat f`,
				result{Out: "a\n", Err: "git has lacked history or a filter"})
			w.expect(`weir exec -- sh -c 'test -d .git/hooks && echo 1 >g && git add g'`, result{Err: "run git add yourself"})
		},
		"starts from caches, and never changes them": func(w *world) {
			w = w.inNewTree(`echo out >.gitignore`)
			const run = `weir run --cache out -- sh -c 'mkdir -p out; echo "had: $(cat out/f)"; echo 1 >out/f' 2>&1 | grep ^had`
			w.expect(run+`; weir exec --cache out -- sh -c 'cat out/f; echo 2 >out/f'; weir exec -- cat out/f; `+run, result{Out: "had: \n1\n2\nhad: 1\n"})
			// As with weir run, the cache's directory is created if it is missing.
			w.inNewTree("true").expect(`weir exec --cache out -- test -d out`, result{})
		},
		"recognises a repeated request in other layers": func(w *world) {
			w = w.inNewTree(`echo 1 >a && echo 1 >b`)
			const submit = "weir submit --upload . --detach --request-key layers -- true 2>/dev/null"
			w.expect(`first=$(`+submit+`) && echo 2 >a && weir exec -- true && echo 1 >a && test $first = $(`+submit+`)`, result{})
		},
	})
}

func checkGitAnswers(w *world) {
	w = w.inNewTree(`echo secret >old` + commitAll + ` && git rm -q old && echo 1 | tee a b c d >e` + commitAll + ` && git tag -a v1 -m v1 &&
		git checkout -qb private && echo secret >p` + commitAll + ` && git checkout -q main && echo 2 >a` + commitAll + ` &&
		git checkout -qb topic v1 && echo 2 >b` + commitAll +
		` && git init -q sub && git -C sub -c user.name=a -c user.email=a@localhost commit -q --allow-empty -m sub &&
		git submodule -q add ./sub sub >/dev/null 2>&1 && touch sub/f && git -C sub add f && echo 2 >c && git add c && echo 3 >c && rm d && echo 1 | tee new hidden >later && git add -N later && echo hidden >>.git/info/exclude &&
		git config secret.key secret && echo secret >.git/hooks/pre-push`)
	w.Must(os.WriteFile(w.shared+"/ask",
		[]byte(`git diff-index HEAD; git describe --dirty; git status -sb; git diff HEAD; git diff --cached; git ls-files -s --recurse-submodules
		git diff main; git diff main...; git -C sub log --format=%s; git rev-parse --short HEAD`), 0o644))
	for _, change := range []string{"true", "echo 2 >e", "git checkout -q e", "git commit -qm two", "git tag v2 && git checkout -q --detach"} {
		want := w.runScript(change + " && git status >/dev/null && sh $SHARED/ask")
		w.expect("weir exec -- sh "+w.shared+"/ask", want)
		if got := w.runScript("weir run -- sh " + w.shared + "/ask"); !strings.Contains(got.Out, want.Out) {
			w.Errorf("after %s, weir run has printed\n%s\nwant\n%s", change, got.Out, want.Out)
		}
	}
	w.expect(
		`weir exec -- sh -c 'git cat-file --batch-all-objects --batch 2>/dev/null | grep -a secret; grep -r secret .git; git branch --list private'`, result{})
}

func checkGitAnswersInOddStates(w *world) {
	w = w.inNewTree(`mkdir d && echo 1 | tee a b c >d/f` + commitAll + ` && git checkout -qb topic && echo 2 | tee a >d/f` + commitAll +
		` && git checkout -q main && echo 3 >a` + commitAll + ` && git checkout -q topic && git config uploadpack.allowFilter true`)
	const ask = `sh -c 'git status --porcelain; git diff HEAD; git ls-files -sv; git describe --always --dirty; git -C e rev-parse --show-prefix 2>&-; true'`
	for _, change := range []string{
		"git merge main", "git merge --abort; git cherry-pick main", "git cherry-pick --abort; git rebase main",
		"git rebase --abort; git update-index --assume-unchanged b; git update-index --skip-worktree c; echo 2 >b; rm c; mkdir -p e/.git; touch e/f",
		"git clone --filter=tree:0 file://$PWD $SHARED/partial; " +
			"git -C $SHARED/partial remote set-url origin $SHARED/none; git -C $SHARED/partial branch main origin/main",
	} {
		// Ignore the result, because the change may end with a conflict.
		w.runScript(change)
		if strings.Contains(change, "partial") {
			w.tree = w.shared + "/partial"
		}
		w.expect("weir exec -- "+ask, w.runScript(ask))
	}
}

func checkEarlierArtifacts(w *world) {
	w = w.inNewTree("echo app >.gitignore; echo 'artifact: [app]' >.weir.yaml")
	const exec = "weir exec -- "
	w.expect(exec+`sh -c 'echo old >app'; cat app`, result{Out: "old\n", Err: "downloaded 1 file"})
	w.expect(`echo mine >app; `+exec+`true; cat app`, result{Out: "mine\n", Err: "kept your app"})
	w.expect(`rm app; `+exec+`true; cat app`, result{Out: "old\n", Err: "downloaded 1 file"})
	w.expect(`echo mine >app; `+exec+`sh -c 'echo newer >app'; cat app`, result{Out: "newer\n", Err: "your versions stay"})
}
