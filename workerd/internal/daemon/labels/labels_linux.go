package labels

import (
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// machineLabels detects labels that describe the machine.
func machineLabels(files cgroup.Files) []*pb.Label {
	labels := []*pb.Label{{Name: "os", Value: runtime.GOOS}, {Name: "arch", Value: runtime.GOARCH}}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		if v := kernelVersion(unix.ByteSliceToString(u.Release[:])); v != "" {
			labels = append(labels, &pb.Label{Name: "kernel", Value: v})
		}
	}
	if version, needed, missing, err := cgroup.Find(files); err == nil && len(missing) < len(needed) {
		labels = append(labels, &pb.Label{Name: "cgroup", Value: "v" + version})
	}
	return labels
}

// Detect returns the labels that describe this machine.
func Detect() []*pb.Label { return machineLabels(cgroup.Machine) }
