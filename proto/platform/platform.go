// Package platform names the platforms of container images, by the rules of Docker and containerd.
package platform

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/containerd/platforms"

	"github.com/weirbuild/weir/proto/jobkind"
)

// Name is a platform in its normal form, such as linux/arm/v7 or linux/arm64.
type Name string

// Native returns the platform that this program was built for.
func Native() Name { return Of(runtime.GOARCH, "") }

// Of returns the Linux platform with an architecture, and a variant that may be empty.
func Of(architecture, variant string) Name {
	return formatName(platforms.Platform{OS: "linux", Architecture: architecture, Variant: variant})
}

func formatName(p platforms.Platform) Name { return Name(platforms.Format(platforms.Normalize(p))) }

// Parse reads the value of --platform for containers. It accepts Docker's other spellings, such as
// linux/armhf and i386. An empty text gives an empty name.
func Parse(text string) (Name, error) {
	if text == "" {
		return "", nil
	}
	parsed, err := platforms.Parse("linux/" + strings.TrimPrefix(strings.ToLower(text), "linux/"))
	if name := formatName(parsed); err == nil && name.Feature() != 0 {
		return name, nil
	}
	return "", fmt.Errorf("--platform %.64q: want one of %s", text, strings.Join(jobkind.ContainerPlatforms(), ", "))
}

// Feature returns the feature that a worker announces if it can run the platform.
func (n Name) Feature() jobkind.Features { return jobkind.PlatformFeature(string(n)) }

func (n Name) splitParts() platforms.Platform {
	system, rest, _ := strings.Cut(string(n), "/")
	architecture, variant, _ := strings.Cut(rest, "/")
	return platforms.Platform{OS: system, Architecture: architecture, Variant: variant}
}

// Architecture returns the platform's architecture, by its Go name.
func (n Name) Architecture() string { return n.splitParts().Architecture }

// Variant returns a text such as "v7", or "".
func (n Name) Variant() string { return n.splitParts().Variant }

// Is32Bit reports whether the platform's programs have 32 bits.
func (n Name) Is32Bit() bool { return n.Architecture() == "386" || n.Architecture() == "arm" }

// Accepts reports whether an image has the platform's architecture, and the same or an older variant.
func (n Name) Accepts(image Name) bool {
	return image.Architecture() == n.Architecture() && platforms.Only(n.splitParts()).Match(image.splitParts())
}

// Prefers reports whether image a is closer to the platform than image b.
func (n Name) Prefers(a, b Name) bool {
	return platforms.Only(n.splitParts()).Less(a.splitParts(), b.splitParts())
}
