package fsm

import "github.com/weirbuild/weir/proto/pb"

// WebURL is where people find the cluster's web pages; "" if nobody has said.
func (s *State) WebURL() string { return s.webURL }

func (s *State) setWebURL(c *pb.SetWebUrl) Result {
	if err := ValidateWebURL(c.GetUrl()); err != nil {
		return refuse(Invalid, "%v", err)
	}
	s.webURL = c.GetUrl()
	return Result{}
}
