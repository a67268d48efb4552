//go:build linux && amd64

package engine

import (
	"testing"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/container"
)

func TestCachesAreNamedAfterWhatTheImageRunsAs(t *testing.T) {
	for _, c := range []struct {
		architecture, variant string
		flag                  platform.Name
		want                  string
	}{
		{"", "", "", ""},
		{"amd64", "v3", "", ""},
		{"amd64", "", "linux/amd64", ""},
		{"amd64", "v3", "linux/amd64/v3", "amd64-v3"},
		{"386", "", "", "386"},
		{"amd64", "", "linux/386", "386"}, // The configuration names the machine that built it.
		{"arm64", "v8", "", "arm64"},
		{"arm", "v7", "linux/arm/v8", "arm"},
		{"arm", "v5", "linux/arm/v7", "arm-v5"},
		{"arm", "", "linux/arm/v6", "arm-v6"},
	} {
		image := Base{Image: container.Image{Architecture: c.architecture, Variant: c.variant}, Platform: c.flag}
		if got := image.ForeignArchitecture(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
