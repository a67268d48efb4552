package turns

import (
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// Needs are the things that a command's job may be queued for.
type Needs struct {
	Labels   []string `json:"labels,omitempty"`
	Features []string `json:"features,omitempty"`
	Key      string   `json:"key,omitempty"`
	Slots    uint32   `json:"slots,omitempty"`
	Memory   int64    `json:"memory,omitempty"`
	CPU      int64    `json:"cpu,omitempty"`

	Priority     uint32 `json:"priority,omitempty"`
	IsUrgent     bool   `json:"urgent,omitempty"`
	HasWaitLimit bool   `json:"wait_limit,omitempty"`
}

// FindNeeds returns the needs of a job.
func FindNeeds(spec *pb.JobSpec) Needs {
	n := Needs{
		Features: jobkind.Required(spec).Names(), Key: spec.GetConcurrency().GetKey(), Slots: max(spec.Slots, 1),
		Memory: spec.GetLimits().GetMemoryBytes(), CPU: int64(spec.GetLimits().GetCpuMillis()),
		Priority: spec.Priority, IsUrgent: spec.Urgent, HasWaitLimit: spec.WaitLimitMs > 0,
	}
	for _, label := range spec.Labels {
		n.Labels = append(n.Labels, label.Name+"="+label.Value)
	}
	return n
}

// wouldWaitAsLong reports whether a job with these needs would be queued for as long as one that is.
func (n Needs) wouldWaitAsLong(queued Needs) bool {
	needsAll := includes(n.Labels, queued.Labels) && includes(n.Features, queued.Features) && (queued.Key == "" || queued.Key == n.Key)
	needsAsMuch := n.Slots >= queued.Slots && n.Memory >= queued.Memory && n.CPU >= queued.CPU
	goesFirst := n.Priority > queued.Priority || (n.IsUrgent && !queued.IsUrgent)
	return needsAll && needsAsMuch && !goesFirst && !n.HasWaitLimit
}

func includes(all, some []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}
