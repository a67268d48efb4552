//go:build linux && !quick

package replaytest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// situation says in what state a step leaves the repository.
type situation string

const (
	pushedCommit     situation = "a pushed commit"
	dirtyTree        situation = "a dirty tree"
	unpushedCommit   situation = "an unpushed commit"
	unpushedDeletion situation = "an unpushed commit that deletes a file of the same branch"
	ciCheckout       situation = "a shallow checkout by hash, of a commit that deletes a file"
	pushedMerge      situation = "a pushed merge"
)

// step is what the user does between two rounds of jobs.
type step struct {
	situation situation
	script    string // runs in the user's tree
	tree      string // the working tree in which the jobs then run
	exitCode  int    // of the build
}

const usersTree = "app"

// createProject runs in the user's empty tree. Its Makefile keeps a committed file in gen for each
// source, and builds the ignored file build/app.
const createProject = `git init -q --bare -b main ../origin.git
git -C ../origin.git config uploadpack.allowAnySHA1InWant true
git init -q -b main
git remote add origin "file://$PWD/../origin.git"
printf '%s\n' /build '*.log' >.gitignore
cat >Makefile <<'END'
sources := $(sort $(wildcard src/*.txt src/*/*.txt))
generated := $(sources:src/%.txt=gen/%.out)
app: $(generated)
	find gen -type f $(foreach file,$^,! -path $(file)) -delete
	mkdir -p build
	cat $^ >build/app
gen/%.out: src/%.txt
	mkdir -p $(@D)
	tr a-z A-Z <$< >$@
END
mkdir src
git add -A
git commit -qm first`

const commitAll = "git add -A; git commit -q --allow-empty -m work"

// historyGenerator writes the scripts of a history.
type historyGenerator struct {
	random  *rand.Rand
	sources []string // the files in src that make reads
	number  int      // the last number that a name or a text has used
}

// generateHistory returns the life of some branches, from a pushed commit on main to the merge.
func generateHistory(seed uint64, branches int) []step {
	g := &historyGenerator{random: rand.New(rand.NewPCG(seed, 0))}
	var steps []step
	addStep := func(s situation, tree string, lines ...string) {
		steps = append(steps, step{s, strings.Join(lines, "\n"), tree, []int{0, 0, 3}[g.random.IntN(3)]})
	}
	for i := range branches {
		branch := fmt.Sprint("topic", i)
		addStep(pushedCommit, usersTree, g.addSource(), g.addSource(), g.addSource(), g.addSource(), g.editAtRandom(),
			commitAll, fmt.Sprintf("git tag -am release v1.%d", i), "git push -qu --tags origin main")
		addStep(dirtyTree, usersTree, g.editAtRandom(), "git add -A", g.editAtRandom())
		addStep(unpushedCommit, usersTree, "git checkout -qb "+branch, g.editAtRandom(), commitAll)
		// No job runs between these commits: weir would not hold back a file that it has already sent.
		addStep(unpushedDeletion, usersTree, g.addSource(), "git add src; git commit -qm helper",
			g.deleteNewestSource(), g.editAtRandom(), commitAll)
		// The user runs make, since the times of a fresh checkout do not say what is outdated.
		addStep(ciCheckout, "ci-"+branch, g.deleteNewestSource(), g.editAtRandom(), "make -s", commitAll,
			"git push -qu origin "+branch, checkOutByHash("ci-"+branch))
		addStep(pushedMerge, usersTree, "git checkout -q main", "git merge -q --no-ff -m merge "+branch, "git push -q")
	}
	return steps
}

// checkOutByHash returns a script that checks out the user's HEAD in another tree, as CI systems do.
func checkOutByHash(tree string) string {
	return fmt.Sprintf(`hash=$(git rev-parse HEAD); origin=$(git remote get-url origin)
git init -q -b main ../%[1]s; cd ../%[1]s; git remote add origin "$origin"
git fetch -q --no-tags --depth 2 origin "$hash"; git checkout -q FETCH_HEAD`, tree)
}

// editAtRandom returns a script with half of the kinds of edit.
func (g *historyGenerator) editAtRandom() string {
	edits := []func() string{
		g.addSource, g.renameSource,
		func() string { return g.deleteSource(g.pickSource()) },
		func() string { return fmt.Sprintf("echo line %d >>%s", g.nextNumber(), g.pickSource()) },
		func() string { return fmt.Sprintf("echo text %d >%s", g.nextNumber(), g.pickSource()) },
		func() string { return "chmod +x " + g.pickSource() },
		func() string { return fmt.Sprintf("ln -sfn %s link%d", g.pickSource(), g.random.IntN(2)) },
		func() string { return fmt.Sprintf("echo ignored >src/%d.log", g.nextNumber()) },
		func() string { return fmt.Sprintf("echo tracked >%[1]d.log; git add -f %[1]d.log", g.nextNumber()) },
		func() string { return fmt.Sprintf("echo notes >'über uns %d'", g.nextNumber()) },
	}
	var lines []string
	for _, i := range g.random.Perm(len(edits))[:len(edits)/2] {
		lines = append(lines, edits[i]())
	}
	return strings.Join(lines, "\n")
}

func (g *historyGenerator) nextNumber() int {
	g.number++
	return g.number
}

func (g *historyGenerator) pickSource() string { return g.sources[g.random.IntN(len(g.sources))] }

// nameSource records a new source. It returns its name, and a command that makes its directory.
func (g *historyGenerator) nameSource() (name, makeDir string) {
	dir := []string{"src", "src/a", "src/b"}[g.random.IntN(3)]
	name = fmt.Sprintf("%s/%d.txt", dir, g.nextNumber())
	g.sources = append(g.sources, name)
	return name, "mkdir -p " + dir
}

func (g *historyGenerator) forgetSource(name string) {
	g.sources = slices.DeleteFunc(g.sources, func(source string) bool { return source == name })
}

func (g *historyGenerator) addSource() string {
	name, makeDir := g.nameSource()
	return fmt.Sprintf("%s; seq -f 'word %d %%g' 9 >%s", makeDir, g.number, name)
}

func (g *historyGenerator) renameSource() string {
	old := g.pickSource()
	g.forgetSource(old)
	name, makeDir := g.nameSource()
	return fmt.Sprintf("%s; mv %s %s", makeDir, old, name)
}

func (g *historyGenerator) deleteNewestSource() string {
	return g.deleteSource(g.sources[len(g.sources)-1])
}

// deleteSource also adds a source if few are left, so that edits always find one.
func (g *historyGenerator) deleteSource(name string) string {
	g.forgetSource(name)
	if len(g.sources) < 3 {
		return "rm " + name + "; " + g.addSource()
	}
	return "rm " + name
}
