package scheduler

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/metricstest"
)

// docs/reference/node-metrics.md lists every metric that a node has.
func TestTheMetricsAreDocumented(t *testing.T) {
	s, err := Open(singleNodeConfig(t), hclog.NewNullLogger(), Hooks{})
	testenv.Must(t, err)
	defer s.close()
	metricstest.CheckMetrics(t, s.registry, "../docs/reference/node-metrics.md")
	metricstest.CheckCounters(t, s.registry, "../examples/monitoring")
}
