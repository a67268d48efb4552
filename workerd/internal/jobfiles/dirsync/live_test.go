//go:build unix

package dirsync

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// declineChanges is a write-back at a prompt in which the user's tree takes nothing.
func (f *fixture) declineChanges() {
	f.OfferChanges(f.scanChanges())
	f.NoteWriteBack(&pb.WrittenBack{})
}

func (f *fixture) expectDifference(want string) {
	f.Helper()
	f.expectText(f.DescribeDifference(f.scanChanges(), nil), want)
}

func TestDifferenceNamesSourcesAndTheirCause(t *testing.T) {
	f := newFixture(t, "echo '*.o' >.gitignore; echo 1 >a")
	f.runHere("echo 2 >a")
	f.beginCommand()
	f.runThere("touch a.o a")
	f.expectDifference("")
	f.runThere("git stash -q")
	f.expectDifference(`"a": the stash has moved there`)
	f.runThere("git stash pop -q")
	f.expectDifference("")
}

func TestDifferenceRepeatsARefusedLinkOnlyInPlaceOfASource(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	f.beginCommand()
	f.runThere("ln -s /outside python")
	f.declineChanges()
	f.expectDifference("")
	f.runThere("ln -sf /outside a; touch new")
	f.declineChanges()
	f.expectDifference(`in "a", "new": your tree has not taken that change`)
}

func TestUncheckedLinesWarnOfAStashButNotOfTheSameText(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	f.runHere("echo 2 >a")
	f.beginCommand()
	before := f.StampHeads(f.root)
	f.runThere("echo 2 >a; echo 2 >new; mv new a")
	f.expectText(f.scanChanges().DescribeUncheckedLines(before), "")
	f.runThere("git stash -q; git stash pop -q")
	f.expectText(f.scanChanges().DescribeUncheckedLines(before), "git has moved HEAD or the stash")
}

func TestSaveWinsOnceTheClientHasTheCommandsVersion(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	f.beginCommand()
	f.runThere("echo theirs >a")
	refused := f.saveFile("a", "mine\n")
	if len(refused) != 1 || string(refused[0].Version.GetContent()) != "theirs\n" {
		t.Fatalf("the worker has answered %v", refused)
	}
	f.expectThere("cat a", "theirs\n")
	f.saveFile("a", "mine\n", refused[0].Version.Id)
	f.expectThere("cat a", "mine\n")
	f.expectWritten(f.endCommand())
}

func TestOutputThatGitStopsIgnoringStaysOnTheWorker(t *testing.T) {
	f := newFixture(t, "echo token >.gitignore")
	f.beginCommand()
	f.runThere("echo secret >token")
	f.saveFile(".gitignore", "")
	f.runThere("touch new")
	f.expectWritten(f.endCommand(), "new")
}

func TestChangeDuringAStashComesBackOnlyAfterATouch(t *testing.T) {
	f := newFixture(t, "echo 1 | tee a >b")
	f.runHere("echo 2 >a")
	f.beginCommand()
	shell := &Command{}
	f.AddCommand(shell, f.request)
	f.runThere("git stash -q; echo 2 >b")
	f.scanChanges()
	f.runThere("git stash pop -q")
	f.expectWritten(f.SelectOwn(f.scanChanges(), shell))
	f.runThere("touch -t 203001010000 b")
	f.expectWritten(f.SelectOwn(f.scanChanges(), shell), "b")
}

func TestSharedChangeComesBackWithTheLatestBusyCommand(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	f.beginCommand()
	test, formatter, server := &Command{}, &Command{}, &Command{IsLive: true}
	for _, c := range []*Command{test, formatter, server} {
		f.AddCommand(c, f.request)
	}
	f.runThere("echo 2 >a")
	all := f.scanChanges()
	f.expectWritten(f.SelectOwn(all, test))
	f.expectWritten(f.SelectOwn(all, server))
	f.expectWritten(f.WithholdChanges(all, server, false))
	f.expectWritten(f.SelectOwn(all, formatter), "a")
	f.expectWritten(f.WithholdChanges(all, test, false), "a")
	f.expectWritten(f.SelectOwn(all, formatter))
}

func TestEditBesideAPlainCommandIsNewerThanItsOutputs(t *testing.T) {
	f := newPreparingFixture(t, "echo 1 | tee other >source", "true")
	for _, isBeside := range []bool{true, false} {
		f.beginCommand()
		f.AddCommand(&Command{Job: 1, IsPlain: isBeside}, f.request)
		f.BeginSharing(f.root, f.scanChanges())
		f.AddCommand(&Command{Job: 2, IsPlain: true}, f.request)
		f.saveFile("source", fmt.Sprintln(isBeside))
		f.runThere("until [ deps -nt source ]; do touch deps; done")
		f.endCommand()
		if isBeside {
			f.runCommand("[ source -nt deps ] && [ deps -nt other ] && until [ deps -nt source ]; do touch deps; done")
		}
		f.runCommand("[ deps -nt source ]")
	}
}
