package bundle

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"testing"
)

func TestMatchSkipsUnreadableFiles(t *testing.T) {
	root := makeTree(t,
		"mkdir -p out/closed out/listed; touch out/log out/secret out/closed/a out/listed/a; "+
			"chmod -R a+rX .; chmod 0 out/secret out/closed; chmod 444 out/listed")
	if os.Geteuid() == 0 {
		runtime.LockOSThread() // only this thread becomes another user
		defer runtime.UnlockOSThread()
		check(t, syscall.Setfsuid(65534))
		defer func() { check(t, syscall.Setfsuid(0)) }()
	}
	s, err := Match(root, []string{"out"}, Limits{})
	check(t, err)
	const want = `out/ out/closed/ out/listed/ out/log[skipped "out/closed": there is no permission to search it ` +
		`skipped "out/listed": there is no permission to search it skipped "out/secret": there is no permission to read it]`
	if got := fmt.Sprint(joinNames(s.Entries), s.Skipped); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if _, err := All(root, Limits{}); err == nil {
		t.Error("All has left out a directory, so a cache would be saved in part")
	}
}
