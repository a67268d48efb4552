package jobtree

import (
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
)

// Selects reports whether the relative patterns of artifacts select a name in the checkout.
func (t Tree) Selects(patterns []string, name string) bool {
	_, workingDir, _ := strings.Cut(t.Dir, "/") // relative to the checkout
	if workingDir == "" {
		return bundle.Selects(patterns, name)
	}
	relative, isInside := CutDir(name, workingDir)
	return isInside && bundle.Selects(patterns, relative)
}
