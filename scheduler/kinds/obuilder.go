package kinds

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// obuilder jobs build an OBuilder spec.
var obuilder = Kind{
	Name:      "obuilder",
	ChosenBy:  []string{"obuilder"},
	NoCommand: "the spec itself sets the commands, environment and directory",
	Limited:   true,
	HasImages: true,

	AbsoluteArtifacts: true,
	OwnCaches:         "in an OBuilder spec, write (run (cache (NAME (target PATH))) ...)",

	Flags: func(f *pflag.FlagSet) func(*Submission) error {
		file := f.String("obuilder", "", "build the OBuilder spec in this `file`; its copy steps read the checkout")
		return func(s *Submission) error {
			text, parsed, err := ReadSpec(*file, s.Stdin)
			if err != nil {
				return err
			}
			s.Secrets = append([]string{}, parsed.Secrets()...)
			s.Spec.Kind = &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}
			s.Spec.Labels = append(s.Spec.Labels, &pb.Label{Name: jobkind.OBuilderLabel, Value: "yes"})
			return s.setContainerPlatform()
		}
	},
	// The client and the workers check the spec's syntax.
	Check:    func(s *pb.JobSpec) error { return checkText("OBuilder spec", s.GetObuilder().GetSpec()) },
	Headline: func(s *pb.JobSpec) (string, string) { return "OBuilder spec", s.GetObuilder().GetSpec() },
	Show: func(s *pb.JobSpec) []Row {
		return []Row{{Title: "obuilder", Text: firstLine(s.GetObuilder().GetSpec())}}
	},
}

// ReadSpec reads and checks an OBuilder spec; - is standard input. Errors in the spec begin with
// FILE:LINE:COLUMN.
func ReadSpec(file string, stdin io.Reader) (string, *spec.Spec, error) {
	in, err := openInput(file, stdin)
	if err != nil {
		return "", nil, fmt.Errorf("read the spec: %w", err)
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, sexp.MaxBytes+1))
	if err != nil {
		return "", nil, fmt.Errorf("read the spec: %w", err)
	}
	s, err := spec.Parse(string(text))
	if err != nil {
		return "", nil, SpecError(file, err)
	}
	return string(text), s, nil
}

// SpecError puts FILE:LINE:COLUMN before an error in a spec, as compilers do.
func SpecError(file string, err error) error {
	fault, isFault := errors.AsType[*sexp.Error](err)
	if !isFault {
		return err
	}
	if file == "-" {
		file = "standard input"
	}
	return fmt.Errorf("%s:%d:%d: %s", file, fault.Pos.Line, fault.Pos.Column, fault.Text)
}
