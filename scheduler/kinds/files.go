package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// Limits on a job's artifact patterns and caches.
const (
	MaxPatterns     = 64
	MaxPatternBytes = 1024
	MaxCacheDirs    = 16
	MaxCacheDirName = 512 // bytes
	MaxCacheKey     = 256 // bytes
)

// containerCheckout is where a container job finds its checkout.
const containerCheckout = "/workspace"

// containerMounts are the directories that the worker provides in a container.
var containerMounts = []string{"/proc", "/sys", "/dev", "/run/secrets"}

var digest = lazyregexp.New(`^[0-9a-f]{64}$`)

// CheckFiles is the part of Check about a job's upload, inputs, artifacts and caches. The job's
// kind must be known.
func CheckFiles(s *pb.JobSpec) error {
	switch {
	case s.Upload != "" && s.Git != nil:
		return errors.New("the job has two sources, --upload and --repo: give only one")
	case s.Upload != "" && !digest.MatchString(s.Upload):
		return fmt.Errorf("upload %s: want the digest of an uploaded directory, 64 hexadecimal digits", Quote(s.Upload))
	case s.RequireArtifacts && len(s.Artifacts) == 0:
		return errors.New("--require-artifacts needs --artifact: say which files the build must make")
	}
	k := Of(s)
	return cmp.Or(checkUploadLayers(s), checkWorkspace(k, s), checkInputs(s.Inputs), checkArtifacts(k, s.Artifacts), checkCaches(k, s))
}

func checkUploadLayers(s *pb.JobSpec) error {
	layers := s.Layers
	if layers == nil {
		return nil
	}
	digests := slices.Concat(layers.Files, layers.Git, layers.Donors, []string{layers.Tree})
	if s.Upload == "" || len(layers.Files) == 0 || slices.ContainsFunc(digests, func(text string) bool { return !digest.MatchString(text) }) {
		return errors.New("a job with layers needs an upload, a layer of files, and digests of 64 hexadecimal digits")
	}
	if len(layers.Project) > MaxCacheKey || strings.ContainsFunc(layers.Project, unicode.IsControl) {
		return fmt.Errorf("the project of an upload has at most %d bytes, and no control character", MaxCacheKey)
	}
	return nil
}

var workspaceID = lazyregexp.New(`^[0-9a-f]{32}$`)

func checkWorkspace(k *Kind, s *pb.JobSpec) error {
	switch w := s.Workspace; {
	case w == nil:
		return nil
	case k.Command == nil:
		return errors.New("only a command has a workspace, on the host or with --image: use weir run for other builds")
	case len(s.Inputs) > 0:
		return errors.New("--input cannot be unpacked into a workspace: fetch the files with weir job download, or use weir run")
	case s.Layers == nil || !workspaceID.MatchString(w.Id):
		return errors.New("a workspace needs an upload in layers, and an id of 32 hexadecimal digits")
	case w.Rules.GetIsStep() && s.CiRun == nil:
		return errors.New("a step in a CI job's workspace must name its CI run")
	case w.LastWorker != "":
		return fsm.ValidateName("worker", w.LastWorker)
	}
	return nil
}

// hasSource reports whether a job starts with any files.
func hasSource(s *pb.JobSpec) bool { return s.Git != nil || s.Upload != "" || len(s.Inputs) > 0 }

func checkInputs(inputs []uint64) error {
	if len(inputs) > fsm.MaxInputs {
		return fmt.Errorf("the job has %d inputs, at most %d are allowed", len(inputs), fsm.MaxInputs)
	}
	for i, job := range inputs {
		if slices.Contains(inputs[:i], job) {
			return fmt.Errorf("--input %d is given twice", job)
		}
	}
	return nil
}

func checkArtifacts(k *Kind, patterns []string) error {
	if len(patterns) > MaxPatterns {
		return fmt.Errorf("the job has %d patterns of artifacts, at most %d are allowed", len(patterns), MaxPatterns)
	}
	includes := false
	for _, text := range patterns {
		relative := RelativePattern(text)
		switch {
		case len(text) > MaxPatternBytes:
			return fmt.Errorf("--artifact %s is %d bytes, at most %d are allowed", Quote(text), len(text), MaxPatternBytes)
		case relative != text && !k.AbsoluteArtifacts:
			return fmt.Errorf("--artifact %s is an absolute path: "+
				"give it relative to the job's working directory, and let the build copy other files there", Quote(text))
		}
		if err := bundle.CheckPattern(relative); err != nil {
			return fmt.Errorf("--artifact: %w", err)
		}
		includes = includes || !strings.HasPrefix(text, "!")
	}
	if len(patterns) > 0 && !includes {
		return errors.New("every --artifact begins with ! and so only leaves files out: add one that selects files")
	}
	return nil
}

// RelativePattern returns an artifact pattern without its leading slash, so that it matches the
// stored names of artifacts, which are relative.
func RelativePattern(text string) string {
	if glob, excludes := strings.CutPrefix(text, "!"); excludes {
		return "!" + relativeGlob(glob)
	}
	return relativeGlob(text)
}

func relativeGlob(glob string) string {
	switch rest := strings.TrimLeft(glob, "/"); {
	case rest == glob:
		return glob
	case rest == "" || rest[0] == '!': // the pattern must not become empty, or an exclusion
		return "./" + rest
	default:
		return rest
	}
}

// checkCaches checks a job's cache options. The directories must not overlap each other, or hide the job's
// working directory.
func checkCaches(k *Kind, s *pb.JobSpec) error {
	switch {
	case len(s.Caches) > 0 && k.OwnCaches != "":
		return fmt.Errorf("--cache is for commands, containers and custom jobs: %s", k.OwnCaches)
	case s.CacheKey != "" && len(s.Caches) == 0:
		return errors.New("--cache-key needs --cache: say which directories to keep")
	case s.OnlyReadsCaches && len(s.Caches) == 0:
		return errors.New("only_reads_caches needs caches: it protects no others")
	case len(s.CacheKey) > MaxCacheKey || strings.ContainsFunc(s.CacheKey, unicode.IsControl):
		return fmt.Errorf("--cache-key has at most %d bytes, and no control character", MaxCacheKey)
	case len(s.Caches) > MaxCacheDirs:
		return fmt.Errorf("the job has %d caches, at most %d are allowed", len(s.Caches), MaxCacheDirs)
	}
	workdir := "."
	if k.HasImages {
		workdir = path.Join(containerCheckout, s.GetSandbox().GetCommand().GetDir())
	}
	var places []string
	for _, name := range s.Caches {
		if err := checkCacheDir(name, k.HasImages); err != nil {
			return fmt.Errorf("--cache %s: %w", Quote(name), err)
		}
		place := path.Clean(name)
		if !path.IsAbs(name) && !strings.HasPrefix(name, "~") {
			place = path.Join(workdir, name)
		}
		if isWithin(workdir, place) {
			return fmt.Errorf("--cache %s would hide the job's working directory: name a directory inside it, or elsewhere", Quote(name))
		}
		if i := slices.IndexFunc(places, func(other string) bool { return isWithin(place, other) || isWithin(other, place) }); i >= 0 {
			return fmt.Errorf("--cache %s and --cache %s overlap: give only the outer one", Quote(s.Caches[i]), Quote(name))
		}
		places = append(places, place)
	}
	return nil
}

func checkCacheDir(name string, inContainer bool) error {
	switch clean := path.Clean(name); {
	case len(name) > MaxCacheDirName || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("a path has at most %d bytes, and no control character", MaxCacheDirName)
	case slices.Contains(strings.Split(name, "/"), ".."):
		return errors.New("give the path without '..'")
	case clean == "." || clean == "/" || clean == "~":
		return errors.New("name a directory inside the job's home or working directory, such as '~/.cache' or node_modules")
	case clean[0] == '~' && !strings.HasPrefix(name, "~/"):
		return errors.New("only ~/ may begin a path: it stands for the job's home")
	case path.IsAbs(name) && !inContainer:
		return errors.New("only a container can have a cache at an absolute path: " +
			"name one in the job's home, such as '~/.cache', or in its working directory")
	case slices.Contains(strings.Split(name, "/"), ".git"):
		return errors.New("a cache cannot be in .git: workers keep clones anyway")
	case slices.ContainsFunc(containerMounts, func(mount string) bool { return isWithin(clean, mount) }):
		return fmt.Errorf("a cache cannot be in %s", strings.Join(containerMounts, ", "))
	}
	return nil
}

// isWithin reports whether a clean path is dir or lies in it.
func isWithin(name, dir string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }

// FindCacheInCheckout returns where an entry of JobSpec.caches lies in the checkout of a command. ok is false for
// a cache in the home, or elsewhere in a container.
func FindCacheInCheckout(command *pb.CommandJob, cache string) (dir string, ok bool) {
	if path.IsAbs(cache) {
		return strings.CutPrefix(path.Clean(cache), containerCheckout+"/")
	}
	return path.Join(command.GetDir(), cache), !strings.HasPrefix(cache+"/", "~/")
}
