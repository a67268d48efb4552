//go:build linux

package docker

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// This file finds the builds whose steps may act on the times of files. A false alarm costs only a transfer.

var (
	commentLine      = lazyregexp.New(`(?m)^[ \t]*(#.*)?\r?\n`)
	lineContinuation = lazyregexp.New(`\\[ \t]*\r?\n`)
	syntaxDirective  = lazyregexp.New(`(?i)(?:#|//|")\s*(?:syntax|escape)"?\s*[=:]\s*(\S*)`)
	usualFrontend    = lazyregexp.New(`^(docker\.io/)?docker/dockerfile([:@]|$)`)
	mountFlag        = lazyregexp.New(`--mount=?(\S*)`)

	// contentCache matches the places of caches whose tools do not ask whether a source is newer than their files.
	contentCache = lazyregexp.New(`(/go-build|/go/pkg|/pkg/mod|/var/cache/(apk|apt|dnf|yum)|/var/lib/apt(/lists)?|` +
		`/\.npm|/pnpm/store|/\.cache/pip|/\.m2(/repository)?|cargo/(registry|git(/db)?))/?$`)

	// generatorFile matches the files of tools that generate a committed file again if its source is newer.
	generatorFile = lazyregexp.New(`^((GNUm|M|m)akefile(\..*)?|configure(\.ac)?|CMakeLists\.txt|meson\.build|Rakefile|magefile\.go|build\.xml|` +
		`.*\.(mk|mak|ninja|gyp|pyx))$`)
	generatorCommand = lazyregexp.New(`\b([bcgr]?make|ninja|rake)\b`)
	// timeTest matches the shell's test and find, where they compare the times of two files.
	timeTest = lazyregexp.New(`\s-(nt|ot|newer)\s`)
	fileName = lazyregexp.New(`[\w.+-]+`)

	// incrementalFile matches the files of other tools that keep an output unless its source is newer.
	incrementalFile = lazyregexp.New(`^(Cargo\.toml|pom\.xml|setup\.py|mix\.exs|.*\.(cs|fs|vb)proj)$`)

	// usedImage matches the name of an image or stage from which a Dockerfile takes files.
	usedImage = lazyregexp.New(`(?im)(?:^[ \t]*FROM[ \t]+(?:--\S+[ \t]+)*|(?:--|--mount=|,)from=)([^\s,]+)`)
	// imageWithoutOutputs matches a stage, an official or distroless image, or one that changes only with the Dockerfile.
	imageWithoutOutputs = lazyregexp.New(`^(docker\.io/)?(library/)?[\w.-]+([:@][^/]*)?$|/distroless/|@sha256:[0-9a-f]{64}$`)
)

// maxSearchedBytes is how much of a Dockerfile the worker reads.
const maxSearchedBytes = 1 << 20

// readDockerfile returns a Dockerfile's text, or its first maxSearchedBytes.
func readDockerfile(name string) (string, error) {
	file, err := os.Open(name)
	if err != nil {
		return "", fmt.Errorf("read the Dockerfile: %w", err)
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxSearchedBytes))
	if err != nil {
		return "", fmt.Errorf("read the Dockerfile: %w", err)
	}
	return string(text), nil
}

// flattenDockerfile returns a Dockerfile without comments, and with each instruction on one line.
func flattenDockerfile(dockerfile string) string {
	return lineContinuation.ReplaceAllString(commentLine.ReplaceAllString(dockerfile, ""), "")
}

// needsNewTimes reports whether a build may compare the times of its sources with those of another build's outputs.
// That cannot be ruled out for a Dockerfile in another syntax.
func needsNewTimes(dockerfile string, job *pb.DockerJob) bool {
	for _, directive := range syntaxDirective.FindAllStringSubmatch(dockerfile, -1) {
		if !usualFrontend.MatchString(directive[1]) {
			return true
		}
	}
	return choosesFrontend(job) || len(dockerfile) >= maxSearchedBytes || mountsOutputs(flattenDockerfile(dockerfile))
}

func choosesFrontend(job *pb.DockerJob) bool {
	return slices.ContainsFunc(job.GetBuildArgs(), func(a *pb.EnvVar) bool { return a.GetName() == "BUILDKIT_SYNTAX" })
}

// mountsOutputs reports whether instructions may mount a cache with outputs, such as cargo's target directory.
func mountsOutputs(instructions string) bool {
	return slices.ContainsFunc(mountFlag.FindAllStringSubmatch(instructions, -1), func(flag []string) bool {
		options := map[string]string{}
		for option := range strings.SplitSeq(strings.ToLower(flag[1]), ",") {
			name, value, _ := strings.Cut(option, "=")
			options[name] = value
		}
		switch options["type"] {
		case "bind", "secret", "ssh", "tmpfs":
			return false
		case "cache":
			return !contentCache.MatchString(options["target"] + options["dst"] + options["destination"])
		case "": // a bind mount, unless quotes or variables hide the type
			return flag[1] == "" || strings.ContainsAny(flag[1], `"'$\`)
		}
		return true
	})
}

// mayCompareSources reports whether a build seems to use a tool such as make, which compares the times of two sources.
func mayCompareSources(dockerfile string, context *os.Root, files []tree.File) bool {
	instructions := flattenDockerfile(dockerfile)
	isNamed := map[string]bool{}
	for _, word := range fileName.FindAllString(instructions, -1) {
		isNamed[word] = true
	}
	return comparesTimes(instructions) || slices.ContainsFunc(files, func(f tree.File) bool {
		name := path.Base(f.Name)
		return generatorFile.MatchString(name) || (isNamed[name] && scriptComparesTimes(context, f))
	})
}

func comparesTimes(commands string) bool {
	return generatorCommand.MatchString(commands) || timeTest.MatchString(commands)
}

// scriptComparesTimes looks into a file that a Dockerfile may run. A file that cannot be read counts.
func scriptComparesTimes(context *os.Root, f tree.File) bool {
	if f.Size > maxSearchedBytes {
		return false
	}
	text, err := context.ReadFile(f.Name)
	if err != nil {
		return true
	}
	isScript := path.Ext(f.Name) == ".sh" || bytes.HasPrefix(text, []byte("#!"))
	if !isScript {
		return false
	}
	interpreter, _, _ := strings.Cut(string(text), "\n") // as in debian/rules
	return comparesTimes(interpreter) || comparesTimes(commentLine.ReplaceAllString(string(text), ""))
}

// mayStartFromOutputs reports whether a build may compare its sources with outputs in a base image. That image may
// have been built from other sources since the files got their times.
func mayStartFromOutputs(dockerfile, context string) (bool, error) {
	instructions := flattenDockerfile(dockerfile)
	mayHaveOutputs := func(image []string) bool { return !imageWithoutOutputs.MatchString(image[1]) }
	if !slices.ContainsFunc(usedImage.FindAllStringSubmatch(instructions, -1), mayHaveOutputs) {
		return false, nil
	}
	if generatorCommand.MatchString(instructions) {
		return true, nil
	}
	hasTool := false
	err := filepath.WalkDir(context, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("read the build context: %w", err)
		}
		hasTool = isToolFile(entry.Name())
		if hasTool {
			return fs.SkipAll
		}
		return nil
	})
	return hasTool, err
}

// isToolFile reports whether a base name is that of a file of a tool which compares times.
func isToolFile(base string) bool {
	return generatorFile.MatchString(base) || incrementalFile.MatchString(base)
}
