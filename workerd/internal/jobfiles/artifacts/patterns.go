package artifacts

import (
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// CheckPatterns returns a *jobfault.Failure if a job's artifacts can never be collected.
func CheckPatterns(spec *pb.JobSpec) error {
	for _, text := range spec.GetArtifacts() {
		p := parsePattern(text)
		if p.isAbsolute && spec.GetObuilder() == nil && spec.GetDocker() == nil {
			return jobfault.Failed(
				"--artifact %q is an absolute path, which only OBuilder and Dockerfile jobs may have: "+
					"use a path in the working directory", text)
		}
		if err := bundle.CheckPattern(p.withGlob(p.glob)); err != nil {
			return jobfault.Failed("--artifact: %v", err)
		}
		if err := bundle.CheckWindowsPattern(text); err != nil && runtime.GOOS == "windows" {
			return jobfault.Failed("--artifact: %v", err)
		}
	}
	return nil
}

// pattern is one of JobSpec.artifacts.
type pattern struct {
	glob                 string // without ! and the leading slash
	excludes, isAbsolute bool
}

func parsePattern(text string) (p pattern) {
	p.glob, p.excludes = strings.CutPrefix(text, "!")
	p.isAbsolute = strings.HasPrefix(p.glob, "/")
	if p.isAbsolute {
		p.glob = "./" + strings.TrimLeft(p.glob, "/")
	}
	return p
}

// withGlob returns a pattern for package bundle that includes or excludes as p does.
func (p pattern) withGlob(glob string) string {
	if p.excludes {
		return "!" + glob
	}
	return glob
}

// patternGroup holds the patterns that are matched from the same directory.
type patternGroup struct {
	dir        string // below the tree's root
	patterns   []string
	asGiven    map[string]string // from each including pattern to the text that the user gave
	exclusions map[string]string // from the user's text of each exclusion to its form in patterns
}

func newPatternGroup(dir string) *patternGroup {
	return &patternGroup{dir: dir, asGiven: map[string]string{}, exclusions: map[string]string{}}
}

func (g *patternGroup) addExclusion(text, glob string) {
	g.patterns = append(g.patterns, "!"+glob)
	g.exclusions[text] = "!" + glob
}

// groupPatterns splits patterns into those relative to the working directory and the absolute ones.
// An exclusion is added to both groups if it can match files of both.
func groupPatterns(texts []string, dir string) []*patternGroup {
	workdir := path.Clean("./" + dir)
	relative := newPatternGroup(workdir)
	absolute := newPatternGroup(".")
	for _, text := range texts {
		p := parsePattern(text)
		group := relative
		if p.isAbsolute && workdir != "." {
			group = absolute
		}
		if !p.excludes {
			group.patterns = append(group.patterns, p.glob)
			group.asGiven[p.glob] = text
			continue
		}
		glob := path.Clean(p.glob)
		group.addExclusion(text, glob)
		switch {
		case strings.HasPrefix(glob, "**"):
			relative.addExclusion(text, glob)
			absolute.addExclusion(text, glob)
		case group == relative:
			absolute.addExclusion(text, path.Join(workdir, glob))
		case workdir != "." && tree.IsWithin(glob, workdir):
			relative.addExclusion(text, path.Clean("."+glob[len(workdir):]))
		}
	}
	if len(relative.asGiven)+len(absolute.asGiven) == 0 {
		return []*patternGroup{relative}
	}
	return slices.DeleteFunc([]*patternGroup{absolute, relative}, func(g *patternGroup) bool { return len(g.asGiven) == 0 })
}

// MayMatch returns a function that reports whether the patterns might need the file with a given
// path in an image. In doubt, the function returns true.
func MayMatch(patterns []string) func(name string) bool {
	var prefixes []string // each pattern's leading directories, up to its first wildcard
	for _, text := range patterns {
		if p := parsePattern(text); !p.excludes {
			glob := path.Clean(p.glob)
			if i := strings.IndexAny(glob, `*?[{\`); i >= 0 {
				glob = path.Dir(glob[:i] + "x")
			}
			prefixes = append(prefixes, glob)
		}
	}
	return func(name string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return tree.IsWithin(name, prefix) || tree.IsWithin(prefix, name) })
	}
}
