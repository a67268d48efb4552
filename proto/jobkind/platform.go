package jobkind

import (
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// platformNames are the values that JobSpec.platform may have. Each is a feature, which a worker
// announces only if its containers can run programs of that platform.
var platformNames = [...]string{
	"linux/amd64", "linux/amd64/v2", "linux/amd64/v3", "linux/amd64/v4", "linux/386",
	"linux/arm64", "linux/arm/v8", "linux/arm/v7", "linux/arm/v6", "linux/arm/v5",
	"linux/ppc64le", "linux/riscv64", "linux/s390x",
}

// The platforms take the highest bits of a set.
const (
	firstPlatform Features = 1 << (63 - len(platformNames))
	allPlatforms  Features = 1<<63 - firstPlatform
)

// ContainerPlatforms returns the values that JobSpec.platform may have.
func ContainerPlatforms() []string { return slices.Clone(platformNames[:]) }

// PlatformFeature returns the feature of running containers as a platform; 0 if it is none of
// ContainerPlatforms. These features describe a machine, and are not part of AllFeatures.
func PlatformFeature(name string) Features {
	i := slices.Index(platformNames[:], name)
	if i < 0 {
		return 0
	}
	return firstPlatform << i
}

func listPlatformFeatures() (list []featureInfo) {
	for _, name := range platformNames {
		usedBy := func(s *pb.JobSpec) bool { return s.GetPlatform() == name }
		list = append(list, featureInfo{PlatformFeature(name), "platform-" + name, "containers for " + name, usedBy})
	}
	return list
}
