//go:build !linux

package workerd

import (
	"runtime"

	"github.com/weirbuild/weir/proto/pb"
)

func detectLabels() []*pb.Label {
	labels := []*pb.Label{{Name: "os", Value: runtime.GOOS}, {Name: "arch", Value: runtime.GOARCH}}
	if v := kernelVersion(kernelRelease()); v != "" {
		labels = append(labels, &pb.Label{Name: "kernel", Value: v})
	}
	return labels
}
