package engines

import (
	"fmt"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/checkout"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// The caches in the state directory. Their names are those that releases without marks wrote.
var (
	cloneLayout   = owndir.Layout{Mode: 0o700, Holds: owndir.Named(`.*-[0-9a-f]{24}(-shallow)?\.(git|git\.new|git\.gone|lock)|input-\d+|weir-authorities\.pem`)}
	stepLogLayout = owndir.Layout{Mode: 0o700, Holds: owndir.Named(`[0-9a-f]{64}(\.new)?`)}
)

// claimDirectories takes the directories in which the worker deletes files. The engine for
// containers claims its own.
func (x *Engines) claimDirectories(env workerd.Env) error {
	err := cloneLayout.Claim(filepath.Join(env.StateDir, "git"))
	if err == nil && x.docker.kind != "" {
		err = stepLogLayout.Claim(filepath.Join(env.StateDir, "docker"))
	}
	if err != nil {
		return misconfig.Path(fmt.Errorf("prepare state directory (--state-dir): %w", err))
	}
	return checkout.ClaimWorkDir(env.WorkDir)
}
