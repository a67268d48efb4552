//go:build linux

package chaostest

import (
	"fmt"
	"strings"
	"sync"
)

const compilerLogLines = 60_000 // makes the logs outgrow their budget

// compilerLog is what the shared first step of a spec prints.
var compilerLog = sync.OnceValue(func() string {
	var log strings.Builder
	for i := range compilerLogLines {
		fmt.Fprintf(&log, "\n%d", i+1)
	}
	return log.String()
})

func compilerName(number int) string { return fmt.Sprint("compiler-", number) }

// recipe is the part of an OBuilder spec that differs between a soak's builds.
type recipe struct {
	image, steps string
	words, want  string // see finishScript
}

// newCopyRecipe copies a push's merge, in steps that the builds with one compiler share.
func newCopyRecipe(compiler, repository string, push int) recipe {
	return recipe{
		image: baseImage + ":" + compiler,
		steps: `(copy (src .) (dst /src/)) (run (shell "cd /src; echo $(cat main) $(cat change) $(find packages -type f | wc -l) >/merged"))`,
		words: "$(cat /merged) $PLATFORM",
		want:  fmt.Sprint(push, push, repositoryFiles[repository], " linux/amd64"),
	}
}

// toolsScript fetches a version of the library into a cached mirror, and compiles it with ccache. The hook
// keeps git's lock for a while, so that cancellations meet it.
const toolsScript = `set -e; export PATH=/bin:/usr/bin CCACHE_DIR=/ccache GIT_DIR=/mirror
mkdir /hooks; echo '#!/bin/sh
[ $1 != prepared ] || wget -qO- %[1]s/locks/%[2]s' >/hooks/reference-transaction; chmod +x /hooks/*
git init --quiet --bare --template=
git fetch --quiet --force --depth 1 %[1]s/library v%[3]d
git -c core.hooksPath=/hooks update-ref refs/heads/wanted FETCH_HEAD
git show wanted:library.c >library.c
ccache gcc -nostdinc -S -DPUSH='"%[4]d"' library.c`

func newToolsRecipe(b *soakBuild, push, version int) recipe {
	script := fmt.Sprintf(toolsScript, outsideURL, b.name, version, push)
	return recipe{
		image: toolsImage,
		steps: fmt.Sprintf(`(run (cache (mirror (target /mirror)) (ccache (target /ccache))) (network host) (shell %q))`, script),
		words: "$(grep -o library-[0-9-]* library.s)",
		want:  fmt.Sprintf("library-%d-%d", version, push),
	}
}

// formatSpec returns a spec that begins with a step that many builds share. After the recipe's steps, it downloads
// an archive into a cache.
func (r recipe) formatSpec(b *soakBuild) string {
	b.firstLines = compilerLog()
	download := fmt.Sprintf("cd /archives; [ -e %s ] || { wget -qO %s %s/archive/%[2]s && mv %[2]s %[1]s; }; cp %[1]s /package", b.archive, b.name, outsideURL)
	finish := b.finishScript(r.words+" $(cat /package)", r.want+" "+b.archive)
	return fmt.Sprintf(`((from %s) (shell /bin/sh -c)
		(run (shell "seq %d; head -c 4000000 /dev/zero >/compiler")) %s
		(run (cache (archives (target /archives))) (network host) (shell %q))
		(run (network host) (shell "head -c 2000000 /dev/zero >/objects && %s")))`, r.image, compilerLogLines, r.steps, download, finish)
}
