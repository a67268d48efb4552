//go:build unix

package dirsync

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// No change of these steps comes back. Each must find the directory as the last has left it, except for the runner's one file.
func TestStepFindsWhatTheLastHasLeft(t *testing.T) {
	actions := []string{
		"echo $N >>a", "rm -f a", "chmod +x a", "rm -rf d", "rm -rf d; echo $N >d", "rm -f d; mkdir -p d/e; echo $N >d/e/f$N", "rm -rf a; mkdir a; touch a/g",
		"rm -rf l; ln -s a l", "mkdir -p empty$N", "echo $N >out.o", "echo 'n*' >>.gitignore; touch n$N", "rm -f .gitignore", "git add a d",
		"git rm -rq --cached d", "git commit -qm $N", "git checkout -qb b$N", "git tag t$N", "git gc -q",
	}
	const describe = `find . -name .git -prune -o -name runner -o -printf '%p %y %m %l\n' | sort; grep -rs . --exclude-dir=.git --exclude=runner | sort
		git status --porcelain -- ':!runner'; git for-each-ref; git symbolic-ref HEAD; git fsck --no-dangling`
	for seed := range testenv.Shrink[uint64](t, 6, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f := newFixture(t, "echo a >a; mkdir d; echo c >d/c; echo '*.o' >.gitignore; echo 0 >runner")
			f.request = &pb.Workspace{Rules: &pb.SharingRules{IsStep: true}}
			f.repeatsUpdate = seed%2 == 1
			dice := rand.New(rand.NewPCG(seed, 0))
			left := ""
			for step := range 8 {
				f.runHere(fmt.Sprintf("echo runner %d >runner", step))
				f.beginCommand()
				f.expectThere("cat runner", fmt.Sprintf("runner %d\n", step))
				if step > 0 {
					f.expectThere(describe, left)
				}
				script := fmt.Sprintf("N=%d; set +e; echo step >runner", step)
				for range 3 {
					script += "; " + actions[dice.IntN(len(actions))]
				}
				t.Log(script)
				f.runThere(script + "; true")
				left = f.runThere(describe)
				f.endCommand()
				f.request.Rules.Previous = f.request.Command
			}
		})
	}
}
