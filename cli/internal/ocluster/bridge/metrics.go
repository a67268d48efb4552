//go:build linux

package bridge

import (
	"context"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/workerd"
)

// fetchMetricsPage returns a metrics page from the OCluster worker: its own metrics, its host's, or
// one of its additional pages.
func (q *queue) fetchMetricsPage(ctx context.Context, name string) (text string, err error) {
	sources := map[string]uint16{workerd.MetricsPage: 0, workerd.HostPage: 1}
	if source, ok := sources[name]; ok {
		ask := vat.Payload{Data: 1, Fill: func(b capnp.Builder) { b.SetUint16(0, source) }}
		err = q.worker.Call(ctx, schema.Worker, schema.WorkerMetrics, ask, func(r *vat.Results) {
			text = r.Content.Struct().Pointer(1).Text()
		})
		return text, err
	}
	there := false
	ask := vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, name) }}
	err = q.worker.Call(ctx, schema.Worker, schema.WorkerAdditionalMetric, ask, func(r *vat.Results) {
		found := r.Content.Struct().Pointer(0).Struct()
		there = found.Uint16(0) == 0 // 1 means that there is no such page
		text = found.Pointer(0).Struct().Pointer(1).Text()
	})
	if err == nil && !there {
		err = fmt.Errorf("the OCluster worker has no page %q", name)
	}
	return text, err
}
