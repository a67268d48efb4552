package kinds

import (
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// custom jobs are run by a program that the workers' operator provides.
var custom = Kind{
	Name:     "custom",
	ChosenBy: []string{"kind"},
	Limited:  true,
	Flags: func(f *pflag.FlagSet) func(*Submission) error {
		kind := f.String("kind", "", "run a custom `kind` of job that the workers have a program for")
		payload := f.String("payload", "", "with --kind: `file` to pass to that program (-: standard input)")
		return func(s *Submission) error {
			text, err := s.readFlagFile("--payload", *payload)
			s.Spec.Kind = &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: *kind, Payload: text}}
			return err
		}
	},
	Check:    func(s *pb.JobSpec) error { return fsm.ValidateName("kind of job", s.GetCustom().GetKind()) },
	Headline: func(s *pb.JobSpec) (string, string) { return s.GetCustom().GetKind(), "" },
	Show:     func(s *pb.JobSpec) []Row { return []Row{{Title: "kind", Text: s.GetCustom().GetKind()}} },
}
