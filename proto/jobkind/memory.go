package jobkind

import "github.com/weirbuild/weir/proto/pb"

// TotalMemory returns the memory that a job asks for, in bytes. The job's memory limit applies
// separately to the job itself and to each of its services.
func TotalMemory(spec *pb.JobSpec) int64 {
	return spec.GetLimits().GetMemoryBytes() * int64(1+len(spec.GetServices()))
}
