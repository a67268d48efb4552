package engines

import (
	"context"

	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/isolation"
)

// chooseProtections decides which protections are on, and gives the worker their labels.
func (x *Engines) chooseProtections(ctx context.Context, env workerd.Env) {
	var kinds []string
	for _, k := range x.allowedKinds() {
		kinds = append(kinds, k.Name)
	}
	x.protections = x.isolation.Choose(ctx, kinds, env.StateDir, env.Logger)
	for _, p := range isolation.Protections {
		if x.protections[p.Name] {
			env.Feature(p.Label())
		}
	}
}
