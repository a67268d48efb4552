//go:build linux

package local

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestWaitLastsWhileNodesMakeProgress(t *testing.T) {
	c := &Cluster{Nodes: []*Node{{Dir: t.TempDir()}, {Dir: t.TempDir()}}}
	file := filepath.Join(c.Nodes[1].DataDir(), "raft.db")
	testenv.Must(t, os.Mkdir(filepath.Dir(file), 0o700))
	testenv.Must(t, os.WriteFile(file, nil, 0o600))
	written := time.Now()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := c.WhileProgressing(t.Context())
		defer stop()
		for range 20 {
			time.Sleep(stallTimeout - time.Second)
			written = written.Add(time.Second)
			testenv.Must(t, os.Chtimes(file, written, written))
		}
		testenv.Must(t, ctx.Err())
		<-ctx.Done()
		if why := context.Cause(ctx).Error(); !strings.Contains(why, "have stored nothing") {
			t.Error(why)
		}
	})
}
