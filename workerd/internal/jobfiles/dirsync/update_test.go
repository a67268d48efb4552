//go:build unix

package dirsync

import (
	"slices"
	"strings"
	"testing"
)

func TestUpdateWritesOnlyWhatDiffersAndKeepsOutputs(t *testing.T) {
	f := newFixture(t, "echo '*.o' >.gitignore; echo 1 | tee a.c >b.c")
	f.runCommand("touch a.o b.o")
	f.runHere("echo edited >a.c")
	f.beginCommand()
	if f.update.Written != 1 {
		t.Errorf("the update has written %d files", f.update.Written)
	}
	f.expectThere("cat a.c; ls *.o; find *.c -newer a.o", "edited\na.o\nb.o\na.c\n")
}

func TestChangesAreWhatGitTracksOrWouldAdd(t *testing.T) {
	f := newFixture(t, "echo 1 | tee edited gone same >tracked.o; git add .; echo '*.o' >.gitignore")
	changes := f.runCommand("echo 2 | tee edited new output.o >tracked.o; rm gone; echo 1 >same")
	f.expectWritten(changes, "edited", "new", "tracked.o")
	if !slices.Equal(changes.Deleted, []string{"gone"}) || changes.HasMovedHead {
		t.Errorf("the changes are %+v", changes)
	}
}

func TestDeletedDirectoryTakesItsOutputsAlong(t *testing.T) {
	f := newFixture(t, "echo '*.o' >.gitignore; mkdir api; touch api/schema.c")
	f.runCommand("touch api/schema.o")
	f.runHere("git mv api protocol")
	f.beginCommand()
	f.expectThere("echo */*", "protocol/schema.c\n")
	f.expectText(strings.Join(f.update.Notes, "\n"), `lost the ignored files in "api"`)
}

func TestChangesThatNeverArrivedAreUndone(t *testing.T) {
	f := newFixture(t, "echo stamp >.gitignore; echo 1 | tee parser.c >parser.y")
	f.runCommand("echo generated | tee parser.c >extra; touch stamp")
	f.beginCommand()
	f.expectThere("cat parser.c; ls; find parser.y -newer stamp", "1\nparser.c\nparser.y\nstamp\nparser.y\n")
	f.expectText(strings.Join(f.update.Notes, "\n"), "so they are undone")
}

func TestCommitsAndStashesAreNoticedAndUndone(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	for _, script := range []string{"echo 2 >a; git commit -qam second", "echo 2 >a; git stash -q"} {
		if changes := f.runCommand(script); !changes.HasMovedHead || len(changes.Commits) != 1 {
			t.Errorf("after %s, the changes are %+v", script, changes)
		}
	}
	f.beginCommand()
	f.expectThere("git log --all --format=%s; git status -s", "first\n")
}
