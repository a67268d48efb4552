package fsm

import "github.com/weirbuild/weir/proto/pb"

// WebURL returns the URL of the cluster's web pages, or "" if none was set.
func (s *State) WebURL() string { return s.webURL }

func (s *State) setWebURL(c *pb.SetWebUrl) Result {
	if err := ValidateWebURL(c.GetUrl()); err != nil {
		return refuse(Invalid, "%v", err)
	}
	s.webURL = c.GetUrl()
	return Result{}
}
