//go:build !linux

package credentials

import (
	"fmt"
	"os"
	"runtime"
)

// scrubEnvVar returns an error if the variable is set, because this system cannot erase its value.
// Other processes of the same user, such as jobs, can read the environment that a process was
// started with, and would find the capability there.
func scrubEnvVar(name string) error {
	if _, ok := os.LookupEnv(name); !ok {
		return nil
	}
	return fmt.Errorf("that is not possible on %s", runtime.GOOS)
}
