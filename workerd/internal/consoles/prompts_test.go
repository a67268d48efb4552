package consoles

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/workerd/executor"
)

func TestPromptsOfHiddenShellRepeatAsPauseDoubles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var prompts atomic.Int64
		c := &executor.Console{}
		w := newPromptWatcher(c, func() { prompts.Add(1) })
		go w.watchShell(ctx)
		c.Running(0) // no shell can be found, as in gVisor
		time.Sleep(time.Minute)
		if got := prompts.Load(); got != 6 {
			t.Errorf("a quiet minute has had %d prompts, want those after 1, 2, 4, 8, 16 and 32 seconds", got)
		}
	})
}

// A scan in the middle of "git stash pop" would take the restored files for git's own changes.
func TestNoPromptWhileLineIsOnItsWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var prompts atomic.Int64
		c := &executor.Console{Stdin: strings.NewReader("git stash pop\n")}
		w := newPromptWatcher(c, func() { prompts.Add(1) })
		go w.watchShell(ctx)
		c.Running(0)
		if _, err := c.Stdin.Read(make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if got := prompts.Load(); got != 0 {
			t.Errorf("%d prompts have come before the shell has got its line", got)
		}
		if _, err := io.ReadAll(c.Stdin); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if prompts.Load() == 0 {
			t.Error("no prompt has come after the line")
		}
	})
}
