package fsm

import "github.com/weirbuild/weir/proto/pb"

// FilesBudget returns the cluster's budget for stored files, or nil if no leader has recorded one yet.
// The leader copies its bytes into each BeginBundle.
func (s *State) FilesBudget() *pb.FilesBudget { return s.filesBudget }

func (s *State) setFilesBudget(c *pb.FilesBudget) Result {
	if c.GetBytes() <= 0 {
		return refuse(Invalid, "the budget for files is %d bytes: it must be positive", c.GetBytes())
	}
	s.filesBudget = c
	return Result{}
}
