package fsm_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestAboutIsValidated(t *testing.T) {
	for about, valid := range map[*pb.JobAbout]bool{
		{Name: "tests (Linux, 1.27) ✓", Ref: "fix/a#1", Link: "HTTPS://ci.example.org/a?b=c@d#e"}: true,
		{Name: strings.Repeat("x", fsm.MaxJobNameLen+1)}:                                          false,
		{Name: "a\nb"}: false, {Ref: "\x1b[2J"}: false, {Name: "\xff"}: false,
		{Link: "javascript://x/%0aalert(1)"}: false, {Link: "//example.org"}: false, {Link: "https:///a"}: false,
		{Link: "https://me:hush@example.org"}: false, {Link: "https://example.org/a b"}: false,
	} {
		if err := fsm.ValidateAbout(about); (err == nil) != valid || (err != nil && strings.Contains(err.Error(), "hush")) {
			t.Errorf("%q %q %q: %v", about.Name, about.Ref, about.Link, err)
		}
	}
}

func TestAboutOfTheFirstSubmitLasts(t *testing.T) {
	s := fsm.New()
	s.Apply(&pb.Command{IssuedAtMs: 1000, Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "p"}}})
	s.Apply(&pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "c", Rate: 1}}})
	for _, name := range []string{"first", "second"} {
		r := s.Apply(fsmtest.Submit("c", "p", "key", func(c *pb.SubmitJob) {
			c.Key.CreatedMs, c.About = 1000, &pb.JobAbout{Name: name}
		}))
		if r.Refusal != nil || r.Job != 1 {
			t.Fatalf("%s submit: job %d, %v", name, r.Job, r.Refusal)
		}
	}
	if j, _ := s.Job(1); fsm.JobPB(j, false).About.GetName() != "first" {
		t.Errorf("the job is called %q", j.About.GetName())
	}
}
