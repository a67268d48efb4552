package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/pb"
)

// docker jobs build a Dockerfile.
var docker = Kind{
	Name:     "docker",
	ChosenBy: []string{"dockerfile", "dockerfile-from"},
	Section:  "Dockerfiles",
	Flags: func(f *pflag.FlagSet) func(*Submission) error {
		d := &pb.DockerJob{}
		inRepo := f.String("dockerfile", "", "build the Dockerfile at this `path` in the checkout of --repo, which is the build context")
		local := f.String("dockerfile-from", "", "build the Dockerfile in this local `file` (-: standard input) instead of one in the checkout")
		args := f.StringArray("build-arg", nil, "build argument, as `NAME=VALUE`; not for secrets")
		f.StringVar(&d.Target, "target", "", "`stage` to build (default: the last one)")
		f.StringVar(&d.Platform, "platform", "", "`platform` to build for, e.g. linux/arm64 (default: the worker's)")
		f.BoolVar(&d.Squash, "squash", false, "squash the image into one layer, if the worker's engine can")
		f.BoolVar(&d.IncludeGit, "include-git", false, "include .git in the build context")
		f.StringVar(&d.Push, "push", "", "push the image to this `REPOSITORY:TAG`; the worker must allow it")
		f.StringArrayVar(&d.CacheFrom, "cache-from", nil, "import the build cache from this registry `reference`; may be repeated")
		f.StringVar(&d.CacheTo, "cache-to", "", "export the build cache to this registry `reference`; the worker must allow it")
		return func(s *Submission) (err error) {
			if f.Changed("dockerfile") {
				d.Dockerfile = &pb.DockerJob_Path{Path: *inRepo}
			} else {
				text, err := s.read("--dockerfile-from", *local)
				if err != nil {
					return err
				}
				d.Dockerfile = &pb.DockerJob_Contents{Contents: string(text)}
			}
			d.BuildArgs, err = variables("--build-arg", *args)
			s.Spec.Kind = &pb.JobSpec_Docker{Docker: d}
			return err
		}
	},
	Check: checkDocker,
	Show:  func(s *pb.JobSpec) []Row { return showDocker(s.GetDocker()) },
}

func showDocker(d *pb.DockerJob) []Row {
	var args, how []string
	for _, a := range d.BuildArgs {
		args = append(args, a.Name)
	}
	for _, o := range []struct {
		holds bool
		says  string
	}{
		{d.Target != "", "target " + d.Target}, {d.Platform != "", "platform " + d.Platform}, {d.Squash, "squashed"}, {d.IncludeGit, "with .git"},
		{len(d.CacheFrom) > 0, "cache from " + strings.Join(d.CacheFrom, " ")}, {d.CacheTo != "", "cache to " + d.CacheTo},
	} {
		if o.holds {
			how = append(how, o.says)
		}
	}
	rows := []Row{
		{Title: "dockerfile", Text: cmp.Or(d.GetPath(), firstLine(d.GetContents()))},
		{Title: "build args", Text: strings.Join(args, " "), Whole: true},
		{Title: "built", Text: strings.Join(how, ", "), Whole: true},
	}
	if d.Push != "" {
		rows = append(rows, Row{Title: "push", Text: d.Push})
	}
	return rows
}

const (
	maxCaches   = 16 // references to import a build cache from
	maxPlatform = 64
)

var platform = regexp.MustCompile(`^[a-z0-9]+/[a-z0-9_]+(/[a-z0-9]+)?$`)

func checkDocker(s *pb.JobSpec) error {
	d := s.GetDocker()
	if s.Limits != nil {
		return errors.New("a Dockerfile's steps only have the limits of the worker: leave out the job's limits")
	}
	if err := checkDockerfile(d, s.Git != nil); err != nil {
		return err
	}
	if err := checkVariables("build argument", d.BuildArgs); err != nil {
		return err
	}
	switch t, p := d.Target, d.Platform; {
	case t != "" && !reference.MatchString(t) || len(t) > maxReference:
		return fmt.Errorf("target %s: want the name of a stage of the Dockerfile", Quote(t))
	case p != "" && (!platform.MatchString(p) || len(p) > maxPlatform):
		return fmt.Errorf("platform %s: want OS/ARCH, such as linux/arm64", Quote(p))
	case len(d.CacheFrom) > maxCaches:
		return fmt.Errorf("the job names %d caches to import, at most %d are allowed", len(d.CacheFrom), maxCaches)
	}
	return checkDockerReferences(d)
}

func checkDockerfile(d *pb.DockerJob, hasGit bool) error {
	switch f := d.Dockerfile.(type) {
	case *pb.DockerJob_Contents:
		return checkText("Dockerfile", f.Contents)
	case *pb.DockerJob_Path:
		switch {
		case f.Path == "" || len(f.Path) > MaxDir || leaves(f.Path):
			return fmt.Errorf("the Dockerfile %s: give its path relative to the checkout, without '..', at most %d bytes", Quote(f.Path), MaxDir)
		case !hasGit:
			return fmt.Errorf("the Dockerfile %s is a file of the checkout, but the job has no repository: name one, or send the Dockerfile itself", Quote(f.Path))
		}
		return nil
	}
	return errors.New("the job has no Dockerfile: send one, or name a file of the repository")
}

func checkDockerReferences(d *pb.DockerJob) error {
	for _, to := range []struct{ what, name string }{{"image to push", d.Push}, {"cache to export", d.CacheTo}} {
		switch {
		case to.name == "":
			continue
		case strings.Contains(to.name, "@"):
			return fmt.Errorf("%s %s: name a tag, not a digest: the digest is only known after the build", to.what, Quote(to.name))
		}
		if err := checkReference(to.what, to.name); err != nil {
			return err
		}
	}
	for _, name := range d.CacheFrom {
		if err := checkReference("cache to import", name); err != nil {
			return err
		}
	}
	return nil
}
