package scheduler

import (
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/raftnode"
)

// CheckReset refuses a data directory in which Reset would move files that no node made.
func CheckReset(cfg Config) error {
	return raftnode.CheckReset(cfg.DataDir, map[string]owndir.Layout{logsDir: {Holds: owndir.Named(`lock|[0-9a-f]{8}\.(seg|idx).*`)}})
}
