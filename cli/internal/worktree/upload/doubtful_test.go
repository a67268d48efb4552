//go:build unix

package upload

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/sendrule"
)

func needUsualUmask(t *testing.T) {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	if mask&0o044 == 0o044 {
		t.Skip("no file is private under this umask")
	}
}

func runScript(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// expectDoubtful checks the names for which an upload is refused. want has them with commas.
func expectDoubtful(t *testing.T, o Options, want string) {
	t.Helper()
	store := uploadtest.NewStore(t)
	_, err := Send(t.Context(), store, o)
	var got []string
	if refusal, ok := errors.AsType[*bundle.DoubtfulError](err); ok && store.Sent == 0 {
		for _, f := range refusal.Selection.Doubtful {
			got = append(got, f.Name)
		}
	} else {
		testenv.Must(t, err)
	}
	if strings.Join(got, ",") != want {
		t.Errorf("in CI %v: %q are doubtful, want %s", o.IsInCI, got, want)
	}
}

func TestDoubtfulFilesAreUntrackedInTheirOwnRepository(t *testing.T) {
	needUsualUmask(t)
	dir := t.TempDir()
	runScript(t, dir, `git init -q; git init -q nested; mkdir dir; echo ignored >.gitignore
		touch 'a b' tracked ignored named dir/key nested/tracked nested/key; chmod 600 'a b' tracked ignored named */key nested/tracked
		git add .gitignore tracked; git -C nested add tracked; touch nested/out open; ln -s open link
		git -C nested -c user.name=a -c user.email=a@localhost commit -qm one; git add nested`)
	atDesk := Options{Dir: dir, Include: []string{"named"}}
	inCI := Options{Dir: dir, Include: []string{"named"}, IsInCI: true}
	expectDoubtful(t, atDesk, "a b,dir/key,nested/key")
	expectDoubtful(t, inCI, "a b,dir/key,link,nested/key,nested/out,open")
	origins := map[string]sendrule.Origin{"a b": sendrule.Written, "link": sendrule.Written, "nested/out": sendrule.Written, "open": sendrule.Written}
	testenv.Must(t, sendrule.RecordWritten(t.Context(), dir, origins, true))
	expectDoubtful(t, inCI, "a b,dir/key,nested/key")
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "open"), []byte("hush"), 0o644))
	expectDoubtful(t, inCI, "a b,dir/key,nested/key,open")
}

func TestPrivateChangePassesUntilItIsEditedOrDownloaded(t *testing.T) {
	needUsualUmask(t)
	dir := t.TempDir()
	runScript(t, dir, `git init -q; mkdir sub; touch open sub/a sub/b; chmod 600 sub/*`)
	record := func(origin sendrule.Origin, names ...string) {
		for _, name := range names {
			testenv.Must(t, sendrule.RecordWritten(t.Context(), dir, map[string]sendrule.Origin{name: origin}, false))
		}
	}
	record(sendrule.WrittenAsSource, "open")
	record(sendrule.Written, "sub/a")
	runScript(t, dir, "test ! -e .git/"+sendrule.WrittenFile)
	record(sendrule.WrittenAsSource, "sub/a", "sub/b")
	expectDoubtful(t, Options{Dir: dir}, "")
	expectDoubtful(t, Options{Dir: dir + "/sub"}, "")
	runScript(t, dir, "echo hush >sub/a")
	record(sendrule.Written, "sub/b")
	expectDoubtful(t, Options{Dir: dir}, "sub/a,sub/b")
}

// Release 0.13.0 has recorded artifacts and changes alike.
func TestEarlierRecordsClearNoPrivateFile(t *testing.T) {
	needUsualUmask(t)
	dir := t.TempDir()
	const ofEmptyFile = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	runScript(t, dir, `git init -q; touch open key; chmod 600 key; printf '`+ofEmptyFile+` %s\000' key open >.git/weir-written`)
	expectDoubtful(t, Options{Dir: dir, IsInCI: true}, "key")
}

func TestOversizedRecordsAreRefused(t *testing.T) {
	dir := t.TempDir()
	runScript(t, dir, "git init -q; touch out .git/weir-written")
	testenv.Must(t, os.Truncate(filepath.Join(dir, ".git", sendrule.WrittenFile), osfile.MaxListBytes+1))
	_, sendErr := Send(t.Context(), uploadtest.NewStore(t), Options{Dir: dir, IsInCI: true})
	for _, err := range []error{sendErr, sendrule.RecordWritten(t.Context(), dir, map[string]sendrule.Origin{"out": sendrule.Written}, true)} {
		if err == nil || !strings.Contains(err.Error(), "weir-written is too large: the limit is 64 MiB") {
			t.Errorf("got %v", err)
		}
	}
}

const secondCheckout = `git init -q keys; cd keys; git init -q sub; touch key sub/key; git -C sub add key
	git -C sub -c user.name=a -c user.email=a@localhost commit -qm one; git add .`

func TestSecondCheckoutIsDoubtfulInCI(t *testing.T) {
	dir := t.TempDir()
	runScript(t, dir, "umask 022; git init -q; "+secondCheckout)
	expectDoubtful(t, Options{Dir: dir}, "")
	expectDoubtful(t, Options{Dir: dir, IsInCI: true}, "keys/key,keys/sub/key")
	runScript(t, dir, "rm keys/sub/key")
	expectDoubtful(t, Options{Dir: dir}, "")
	expectDoubtful(t, Options{Dir: dir, IsInCI: true}, "keys/key,keys/sub/.git")
	expectDoubtful(t, Options{Dir: dir, IsInCI: true, Include: []string{"keys"}}, "")
}

func TestViewInCIGetsNoGitOfASecondCheckout(t *testing.T) {
	dir := t.TempDir()
	runScript(t, dir, "git init -q")
	sent, err := Send(t.Context(), uploadtest.NewStore(t), Options{Dir: dir, IsInCI: true, AsCommitted: true})
	testenv.Must(t, err)
	runScript(t, dir, secondCheckout)
	v := sent.NewView()
	listing, err := v.ListAll(t.Context())
	testenv.Must(t, err)
	if len(v.Repositories) != 1 || IsFileOrLink(tree.Find(listing.Files, "keys/key")) {
		t.Errorf("the view has %d repositories, and the files %v", len(v.Repositories), listing.Files)
	}
}

func TestViewListsNoSwapFileByName(t *testing.T) {
	dir := t.TempDir()
	runScript(t, dir, "git init -q")
	sent, err := Send(t.Context(), uploadtest.NewStore(t), Options{Dir: dir})
	testenv.Must(t, err)
	runScript(t, dir, "umask 022; printf 'b0VIM 9' | tee .env.swp notes.txt; printf 'bSVIM 9' >.env.svz; printf b0VIM >short.swp")
	for name, isSent := range map[string]bool{".env.swp": false, ".env.svz": false, "notes.txt": true, "short.swp": true} {
		v := sent.NewView()
		listing, err := v.ListNames(t.Context(), []string{name}, v.ListAll)
		testenv.Must(t, err)
		if got := tree.Find(listing.Files, name) != nil; got != isSent {
			t.Errorf("%s is sent: %v, want %v", name, got, isSent)
		}
	}
}
