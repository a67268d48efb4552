//go:build linux

package engine

import (
	"errors"
	"fmt"
	"net/url"
	"runtime"
	"strings"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// addPlatformToKind returns the kind of an image's id. Each platform has its own images, and thus its own
// results of steps. Asking for the native platform changes no id, unless it changes what uname says.
func addPlatformToKind(kind string, wanted platform.Name) string {
	if wanted == "" || (wanted == platform.Native() && !wanted.Is32Bit()) {
		return kind
	}
	return kind + " for " + string(wanted)
}

// applyPlatform records the platform that a job has asked for, if it applies to the image.
func (b *Base) applyPlatform(r ImageRequest) error {
	isOther := b.Architecture != "" && b.Architecture != r.Platform.Architecture()
	switch {
	case r.Platform == "":
	case isOther && strings.HasSuffix(r.Ref, "@"+b.Digest): // A manifest's digest leaves nothing to choose.
	case isOther && r.Platform == platform.Native(): // A job without a platform has stored the image.
		return jobfault.Failed("image %s is for %s, not for %s: name another image or --platform, or use --pull if the tag has moved",
			r.Ref, platform.Of(b.Architecture, b.Variant), r.Platform)
	default:
		b.Platform = r.Platform
	}
	return nil
}

// findOwnPlatform returns the platform of the image's programs. An index counts more than the
// image's configuration, which may lack the variant, or name the machine that built the image.
func (b Base) findOwnPlatform() platform.Name {
	isArm := b.Architecture == "arm" // Only ARM's variants differ in their calling conventions.
	switch {
	case isArm && (b.Variant != "" || b.Platform == ""):
		return platform.Of(b.Architecture, b.Variant)
	case b.Platform != "":
		return b.Platform
	case b.Architecture != "":
		return platform.Of(b.Architecture, "")
	}
	return platform.Native()
}

// ForeignArchitecture returns what an image runs as in one short word, such as "386" or "arm-v6". It is ""
// if that is unknown or the worker's own platform. Version 7 is just "arm", as on a 32-bit worker.
func (b Base) ForeignArchitecture() string {
	own := b.findOwnPlatform()
	if own == platform.Native() {
		return ""
	}
	word := own.Architecture()
	if own != platform.Of(word, "") {
		word += "-" + own.Variant()
	}
	return fmt.Sprintf("%.32s", url.PathEscape(word)) // the image's author chooses the text
}

// describeMismatch returns a note if an image is for another platform, and otherwise "". Its programs
// may still run, as those for 386 do on amd64, or in an emulator.
func (b Base) describeMismatch() string {
	if b.ForeignArchitecture() == "" {
		return ""
	}
	if b.Platform != "" {
		return fmt.Sprintf("the image runs as %s", b.findOwnPlatform())
	}
	return fmt.Sprintf("the image is for %s, and this worker runs linux/%s", b.findOwnPlatform(), runtime.GOARCH)
}

// ExplainMismatch adds a note to a command's start failure if its image is for another
// architecture.
func (b Base) ExplainMismatch(err error) error {
	f, ok := errors.AsType[*jobfault.Failure](err)
	if !ok || !f.NotStarted || b.describeMismatch() == "" {
		return err
	}
	explained := *f
	explained.Text += "; " + b.describeMismatch()
	return &explained
}
