package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// docker jobs build a Dockerfile.
var docker = Kind{
	Name:      "docker",
	ChosenBy:  []string{"dockerfile", "dockerfile-from"},
	Section:   "Dockerfiles",
	HasImages: true,
	TakesDir:  true,

	AbsoluteArtifacts: true,
	OwnCaches:         "in a Dockerfile, write RUN --mount=type=cache,target=PATH",

	Flags: func(f *pflag.FlagSet) func(*Submission) error {
		d := &pb.DockerJob{}
		inRepo := f.String("dockerfile", "",
			"build the Dockerfile at this `path` in the checkout; the build context is the checkout, or its --dir")
		local := f.String("dockerfile-from", "", "build the Dockerfile in this local `file` (-: standard input) instead of one in the checkout")
		args := f.StringArray("build-arg", nil, "build argument, as `NAME=VALUE`, or NAME for its value in your environment; not for secrets")
		f.StringVar(&d.Target, "target", "", "`stage` to build (default: the last one)")
		f.BoolVar(&d.NoCache, "no-cache", false, "run every step again, instead of using cached results")
		f.BoolVar(&d.Squash, "squash", false, "squash the image into one layer, if the worker's engine can")
		f.BoolVar(&d.IncludeGit, "include-git", false,
			"give an upload a short .git (the default for a command of weir run), or keep .git in a Dockerfile's build context")
		pushes := f.StringArray("push", nil,
			"push the image to this `REPOSITORY:TAG`, which the worker must allow; may be repeated, or have one on each line")
		labels := f.StringArray("image-label", nil, "label for the image, as `NAME=VALUE`; may be repeated, or have one on each line")
		f.StringArrayVar(&d.CacheFrom, "cache-from", nil, "import the build cache from this registry `reference`; may be repeated")
		f.StringVar(&d.CacheTo, "cache-to", "", "export the build cache to this registry `reference`; the worker must allow it")
		return func(s *Submission) error {
			if f.Changed("dockerfile") {
				d.Dockerfile = &pb.DockerJob_Path{Path: *inRepo}
			} else {
				text, err := s.readFlagFile("--dockerfile-from", *local)
				if err != nil {
					return err
				}
				d.Dockerfile = &pb.DockerJob_Contents{Contents: string(text)}
			}
			d.BuildArgs = BuildArgs(*args, os.LookupEnv)
			d.Push, d.MorePushes = splitFirst(splitLines(*pushes))
			if slices.ContainsFunc(*pushes, isBlank) {
				s.Warnings = append(s.Warnings, "--push is empty, so it pushes nothing")
			}
			s.Warnings = append(s.Warnings, warnOfBrokenLabels(*labels)...)
			for _, text := range splitLines(*labels) {
				name, value, _ := strings.Cut(text, "=")
				d.ImageLabels = append(d.ImageLabels, &pb.Label{Name: strings.TrimSpace(name), Value: value})
			}
			d.Platform, d.MorePlatforms = splitFirst(s.platforms)
			if path.Clean(s.Dir) != "." {
				d.Dir = s.Dir
			}
			s.Spec.Kind = &pb.JobSpec_Docker{Docker: d}
			return nil
		}
	},
	Check: checkDocker,
	Headline: func(s *pb.JobSpec) (string, string) {
		if file := s.GetDocker().GetPath(); file != "" {
			return "docker build -f " + file, ""
		}
		return "Dockerfile", s.GetDocker().GetContents()
	},
	Show: func(s *pb.JobSpec) []Row { return showDocker(s.GetDocker()) },
}

// BuildArgs parses build arguments as Docker does. If a name is repeated, the last value wins. A
// name without a value gets its value from lookup, and stays unset if lookup finds none.
func BuildArgs(texts []string, lookup func(name string) (string, bool)) (args []*pb.EnvVar) {
	for _, text := range texts {
		name, value, isSet := strings.Cut(text, "=")
		if !isSet {
			value, isSet = lookup(name)
		}
		args = slices.DeleteFunc(args, func(a *pb.EnvVar) bool { return a.Name == name })
		if isSet {
			args = append(args, &pb.EnvVar{Name: name, Value: value})
		}
	}
	return args
}

// warnOfBrokenLabels returns a warning for each line without "=" in a list of labels. Such a line is usually
// the rest of a value with a line break.
func warnOfBrokenLabels(values []string) (warnings []string) {
	for _, value := range values {
		lines := splitLines([]string{value})
		for _, line := range lines {
			if len(lines) > 1 && !strings.Contains(line, "=") {
				warnings = append(warnings,
					fmt.Sprintf(`--image-label: the line %.40q has no "=", so it becomes a label of its own; keep each value on one line`, line))
			}
		}
	}
	return warnings
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

// splitLines returns the lines of a flag's values that are not blank.
func splitLines(values []string) []string {
	lines := strings.FieldsFunc(strings.Join(values, "\n"), func(r rune) bool { return r == '\n' || r == '\r' })
	return slices.DeleteFunc(lines, isBlank)
}

// splitFirst removes duplicates from a flag's values, and returns the first value and the rest. It
// ignores empty values, such as those from an unset variable in a script.
func splitFirst(values []string) (first string, more []string) {
	for _, v := range values {
		v = strings.TrimSpace(v)
		switch {
		case first == "":
			first = v
		case v != "" && v != first && !slices.Contains(more, v):
			more = append(more, v)
		}
	}
	return first, more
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
		{d.Target != "", "target " + d.Target}, {d.Platform != "", "platform " + strings.Join(jobkind.Platforms(d), " ")},
		{d.Squash, "squashed"}, {d.IncludeGit, "with .git"}, {d.NoCache, "without the cache"}, {d.Buildkit, "by BuildKit"},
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
	if d.Dir != "" {
		rows = append(rows, Row{Title: "context", Text: d.Dir})
	}
	for _, name := range jobkind.Pushes(d) {
		rows = append(rows, Row{Title: "push", Text: name})
	}
	for _, l := range d.ImageLabels {
		rows = append(rows, Row{Title: "image label", Text: l.Name + "=" + l.Value})
	}
	return rows
}

// Limits of a Dockerfile job.
const (
	MaxCaches    = 16 // references to import a build cache from
	MaxPushes    = 32
	MaxPlatforms = 16
	maxPlatform  = 64 // bytes of a platform's name
)

var platformPattern = lazyregexp.New(`^[a-z0-9]+/[a-z0-9_]+(/[a-z0-9]+)?$`)

func checkDocker(s *pb.JobSpec) error {
	d := s.GetDocker()
	if s.Limits != nil {
		return errors.New("a Dockerfile's steps only have the limits of the worker: leave out the job's limits")
	}
	if err := checkDockerfile(d, hasSource(s)); err != nil {
		return err
	}
	if err := cmp.Or(checkBuildArgs(d.BuildArgs), checkImageLabels(d.ImageLabels), checkPlatforms(d)); err != nil {
		return err
	}
	switch t := d.Target; {
	case (t != "" && !reference.MatchString(t)) || len(t) > maxReference:
		return fmt.Errorf("target %s: want the name of a stage of the Dockerfile", Quote(t))
	case len(d.Dir) > MaxDir || escapesDir(d.Dir):
		return fmt.Errorf("build context %s: give its path relative to the checkout, without '..', at most %d bytes", Quote(d.Dir), MaxDir)
	case d.Dir != "" && !hasSource(s):
		return fmt.Errorf("the build context %s is a directory of the checkout, but the job has no repository: "+
			"name one, or upload a directory", Quote(d.Dir))
	case len(d.CacheFrom) > MaxCaches:
		return fmt.Errorf("the job names %d caches to import, at most %d are allowed", len(d.CacheFrom), MaxCaches)
	}
	return checkDockerReferences(d)
}

func checkDockerfile(d *pb.DockerJob, hasFiles bool) error {
	switch f := d.Dockerfile.(type) {
	case *pb.DockerJob_Contents:
		return checkText("Dockerfile", f.Contents)
	case *pb.DockerJob_Path:
		switch {
		case f.Path == "" || len(f.Path) > MaxDir || escapesDir(f.Path):
			return fmt.Errorf("the Dockerfile %s: give its path relative to the checkout, without '..', at most %d bytes", Quote(f.Path), MaxDir)
		case !hasFiles:
			return fmt.Errorf("the Dockerfile %s is a file of the checkout, but the job has no repository: "+
				"name one, upload a directory, or send the Dockerfile itself", Quote(f.Path))
		}
		return nil
	}
	return errors.New("the job has no Dockerfile: send one, or name a file of the repository")
}

func checkBuildArgs(args []*pb.EnvVar) error {
	for _, a := range args {
		if a.GetName() == "" || strings.ContainsAny(a.Name, "=\x00") {
			return fmt.Errorf("build argument %s: a name is not empty, and has no '=' and no zero byte", Quote(a.GetName()))
		}
	}
	return checkVariables("build argument", args)
}

func checkImageLabels(labels []*pb.Label) error {
	const maxLabels, maxBytes = 256, 32 << 10
	if len(labels) > maxLabels {
		return fmt.Errorf("the image has %d labels, at most %d are allowed", len(labels), maxLabels)
	}
	for _, l := range labels {
		text := l.GetName() + l.GetValue()
		isNameValid := l.GetName() != "" && !strings.Contains(l.Name, "=")
		if !isNameValid || strings.Contains(text, "\x00") || len(text) > maxBytes {
			return fmt.Errorf("image label %s: want NAME=VALUE, with at most %d bytes and no zero byte", Quote(l.GetName()), maxBytes)
		}
	}
	return nil
}

func checkPlatforms(d *pb.DockerJob) error {
	all := jobkind.Platforms(d)
	switch {
	case d.Platform == "" && len(all) > 0:
		return errors.New("the job has more_platforms without platform: put the first one there")
	case len(all) > MaxPlatforms:
		return fmt.Errorf("the job names %d platforms, at most %d are allowed", len(all), MaxPlatforms)
	}
	for _, p := range all {
		if !platformPattern.MatchString(p) || len(p) > maxPlatform {
			return fmt.Errorf("platform %s: want OS/ARCH, such as linux/arm64", Quote(p))
		}
	}
	return nil
}

// checkDestination checks a reference that the build writes to.
func checkDestination(what, name string) error {
	if strings.Contains(name, "@") {
		return fmt.Errorf("%s %s: name a tag, not a digest: the digest is only known after the build", what, Quote(name))
	}
	return checkReference(what, name)
}

func checkDockerReferences(d *pb.DockerJob) error {
	pushes := jobkind.Pushes(d)
	switch {
	case d.Push == "" && len(pushes) > 0:
		return errors.New("the job has more_pushes without push: put the first one there")
	case len(pushes) > MaxPushes:
		return fmt.Errorf("the job pushes to %d names, at most %d are allowed", len(pushes), MaxPushes)
	}
	for _, name := range pushes {
		if err := checkDestination("image to push", name); err != nil {
			return err
		}
	}
	if d.CacheTo != "" {
		if err := checkDestination("cache to export", d.CacheTo); err != nil {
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
