// Package credentials reads a worker's capability, hides it from other processes, and holds the pool's keys,
// which come with it.
package credentials

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/capability"
)

// EnvCapability is the environment variable for the capability; --connect overrides it.
const EnvCapability = "WEIR_CAPABILITY"

// envConnect is the environment variable for --connect. Like EnvCapability, it may hold a
// capability.
const envConnect = "WEIR_CONNECT"

// Take reads the capability from connect or from the environment, and removes
// it from the environment in any case.
func Take(connect string) (capability.Capability, error) {
	scrubbed := errors.Join(scrubEnvVar(EnvCapability), scrubEnvVar(envConnect))
	if err := os.Unsetenv(envConnect); err != nil {
		return capability.Capability{}, fmt.Errorf("remove %s from the environment: %w", envConnect, err)
	}
	fromEnv, ok, err := capability.FromEnv(EnvCapability)
	if connect != "" {
		c, err := capability.From(connect)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w (weir pool create --worker-cap writes it)", err)
		}
		return c, err
	}
	switch {
	case err != nil:
		return capability.Capability{}, err
	case ok && scrubbed != nil:
		return capability.Capability{}, fmt.Errorf("hide $%s from other processes: %w; use --connect FILE instead", EnvCapability, scrubbed)
	default:
		return fromEnv, nil
	}
}

// FindFile returns the absolute path of the capability file that connect names. It returns ""
// if connect is empty or is the text of a capability.
func FindFile(connect string) (string, error) {
	connect = strings.TrimSpace(connect)
	if connect == "" || strings.Contains(connect, "://") {
		return "", nil
	}
	return filepath.Abs(strings.TrimPrefix(connect, "@"))
}
