//go:build !linux

package workerd

import (
	"fmt"
	"os"
	"runtime"
)

// scrubEnvVar fails for a variable that holds a capability: other processes of the same user, such as
// jobs, can read the environment that a process was started with.
func scrubEnvVar(name string) error {
	if _, ok := os.LookupEnv(name); !ok {
		return nil
	}
	return fmt.Errorf("that is not possible on %s", runtime.GOOS)
}
