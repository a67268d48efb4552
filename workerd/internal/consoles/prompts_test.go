package consoles

import (
	"context"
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
