//go:build !linux

package labels

import (
	"runtime"

	"github.com/weirbuild/weir/proto/pb"
)

// Detect returns the labels that describe this machine.
func Detect() []*pb.Label {
	labels := []*pb.Label{{Name: "os", Value: runtime.GOOS}, {Name: "arch", Value: runtime.GOARCH}}
	if v := kernelVersion(kernelRelease()); v != "" {
		labels = append(labels, &pb.Label{Name: "kernel", Value: v})
	}
	return labels
}
