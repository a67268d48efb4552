package kinds

import (
	"cmp"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// sandbox jobs run a command in a container from a base image.
var sandbox = Kind{
	Name:      "sandbox",
	ChosenBy:  []string{"image"},
	Limited:   true,
	HasImages: true,
	Flags: func(f *pflag.FlagSet) func(*Submission) error {
		image := f.String("image", "", "run the command in a container from this base `image`, with the checkout mounted")
		user := f.String("user", "", "with --image: run the command as this `USER[:GROUP]` of the image, by name or number (default: root)")
		services := addServiceFlags(f)
		return func(s *Submission) (err error) {
			if s.Spec.Services, err = services.parseServices(); err != nil {
				return err
			}
			job := &pb.SandboxJob{Command: s.Command, Image: *image, User: *user, Network: cmp.Or(s.Network, noNetwork)}
			if len(s.Spec.Services) > 0 {
				job.Network = cmp.Or(s.Network, privateNetwork)
			}
			s.Spec.Kind = &pb.JobSpec_Sandbox{Sandbox: job}
			return cmp.Or(s.setContainerPlatform(), checkServices(s.Spec))
		}
	},
	Command: func(s *pb.JobSpec) *pb.CommandJob { return s.GetSandbox().GetCommand() },
	Check:   func(s *pb.JobSpec) error { return checkSandbox(s.GetSandbox()) },
	Show: func(s *pb.JobSpec) []Row {
		rows := []Row{{Title: "image", Text: s.GetSandbox().GetImage()}}
		if user := s.GetSandbox().GetUser(); user != "" {
			rows = append(rows, Row{Title: "user", Text: user})
		}
		return append(rows, showNetwork(s.GetSandbox().GetNetwork(), s.GetServices())...)
	},
}

const maxReference = 512 // bytes of an image's name

func checkSandbox(b *pb.SandboxJob) error {
	return cmp.Or(checkReference("base image", b.GetImage()), checkUser(b.GetUser()), checkContainerNetwork(b), checkCommand(b.GetCommand()))
}

var userAndGroup = lazyregexp.New(`^\w[\w.-]{0,63}(:\w[\w.-]{0,63})?$`)

func checkUser(text string) error {
	if text != "" && !userAndGroup.MatchString(text) {
		return fmt.Errorf("--user %s: want USER or USER:GROUP, by name or number, such as node or 1000:1000", Quote(text))
	}
	return nil
}

// reference matches the characters of an image's name. Registries check the rest.
var reference = lazyregexp.New(`^[A-Za-z0-9\[][A-Za-z0-9._:/@\[\]-]*$`)

func checkReference(what, name string) error {
	switch {
	case name == "":
		return fmt.Errorf("the job names no %s", what)
	case len(name) > maxReference:
		return fmt.Errorf("the name of the %s is %d bytes, at most %d are allowed", what, len(name), maxReference)
	case !reference.MatchString(name):
		return fmt.Errorf("%s %s: want a reference, such as registry.example.org/name:tag", what, Quote(name))
	}
	return nil
}
