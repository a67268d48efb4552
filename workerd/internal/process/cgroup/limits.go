package cgroup

import "github.com/weirbuild/weir/proto/pb"

// Limits apply to all processes in a group together. Zero means no limit.
type Limits struct {
	CPUs   float64
	Memory int64 // bytes
	PIDs   int64
}

// Within returns, for each resource, the lower of the limits in l and in others.
func (l Limits) Within(others Limits) Limits {
	return Limits{CPUs: lowerLimit(l.CPUs, others.CPUs), Memory: lowerLimit(l.Memory, others.Memory), PIDs: lowerLimit(l.PIDs, others.PIDs)}
}

// lowerLimit returns the lower of two limits, where 0 means no limit.
func lowerLimit[T int64 | float64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// LimitsOf returns the resource limits that a job asks for.
func LimitsOf(s *pb.JobSpec) Limits {
	l := s.GetLimits()
	return Limits{CPUs: float64(l.GetCpuMillis()) / 1000, Memory: l.GetMemoryBytes(), PIDs: l.GetPids()}
}
