//go:build !linux

package isolation

import "context"

var probes map[string]func(ctx context.Context, scratch string) error
