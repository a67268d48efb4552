//go:build !linux

package supervise

import "errors"

// CheckImport returns an error, since only Linux has mount namespaces.
func CheckImport(_, _ string) error { return errors.ErrUnsupported }
