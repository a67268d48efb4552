//go:build !linux

package isolation

import (
	"context"
	"errors"

	"github.com/weirbuild/weir/workerd/supervise"
)

var probes map[string]func(ctx context.Context, scratch string) error

// Reserve fails: only Linux has a user for each job.
func (UIDRange) Reserve() (release func(), err error) { return nil, errors.ErrUnsupported }

// ListRootAccess returns nil, because this system has no protections that a job could get around.
func ListRootAccess(*supervise.User, []string) []string { return nil }
