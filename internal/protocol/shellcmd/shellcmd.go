// Package shellcmd provides the command that starts an interactive shell on a machine or in an
// image whose installed shells are unknown.
package shellcmd

import "slices"

// Unix returns the command that starts bash, or sh if there is no bash.
func Unix() []string {
	return []string{"/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec /bin/sh"}
}

// IsShell reports whether argv is the command that the function Unix returns.
func IsShell(argv []string) bool { return slices.Equal(argv, Unix()) }
