package jobkind

import "github.com/weirbuild/weir/proto/pb"

// TakesInput reports whether a job's command may get input, and whether its output reaches the client
// unmasked. Both pass through the nodes, which could learn the job's secrets from them.
func TakesInput(spec *pb.JobSpec) bool { return spec.GetSealed() == nil || spec.GetAllowShell() }

// TakesGuests reports whether a job's client may start a second process in it.
func TakesGuests(spec *pb.JobSpec) bool {
	return spec.GetAllowShell() || spec.GetStreams() && TakesInput(spec)
}
