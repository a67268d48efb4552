//go:build !linux

package isolation

import (
	"context"
	"errors"
)

var probes map[string]func(ctx context.Context, scratch string) error

// Reserve fails: only Linux has a user for each job.
func (UIDRange) Reserve() (release func(), err error) { return nil, errors.ErrUnsupported }
