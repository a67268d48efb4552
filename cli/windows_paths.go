package cli

import (
	"fmt"
	"runtime"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// adaptWindowsPaths deals with the paths of a job that was typed on Windows, and may run anywhere.
func adaptWindowsPaths(e *env, spec *pb.JobSpec) error {
	toSlash := func(name *string) { *name = strings.ReplaceAll(*name, `\`, "/") }
	switch kind := spec.Kind.(type) {
	case *pb.JobSpec_Command:
		toSlash(&kind.Command.Dir)
	case *pb.JobSpec_Sandbox:
		toSlash(&kind.Sandbox.Command.Dir)
	case *pb.JobSpec_Docker:
		toSlash(&kind.Docker.Dir)
		if file, ok := kind.Docker.Dockerfile.(*pb.DockerJob_Path); ok {
			toSlash(&file.Path)
		}
	}
	for _, text := range spec.Artifacts {
		if err := bundle.CheckWindowsPattern(text); err != nil {
			return usageError("--artifact: %w", err)
		}
		if strings.Contains(text, `\`) {
			e.printStatus("warning: --artifact %q: %s", text, bundle.SlashAdvice)
		}
	}
	for _, name := range spec.Caches {
		if err := bundle.CheckWindowsCache(name); err != nil {
			return usageError("--cache %q %w", name, err)
		}
	}
	return nil
}

const quotingAdvice = "in double quotes, a backslash begins an escape: put a Windows path in single quotes"

var (
	quotedDrive = lazyregexp.New(`"[A-Za-z]:\\`)
	// What YAML makes of \t, \n, \_, \L and the like.
	escapedChar  = lazyregexp.New(`[\p{Cc}\x{a0}\x{2028}\x{2029}]`)
	escapedDrive = lazyregexp.New(`^[A-Za-z]:(\\.*)?` + escapedChar.String())
)

// explainBackslash adds advice to an error about a YAML text, if a Windows path can be its cause.
func explainBackslash(err error, text string) error {
	if strings.Contains(err.Error(), "escape") || strings.Contains(err.Error(), "hexdecimal") || quotedDrive.MatchString(text) {
		return fmt.Errorf("%w; %s", err, quotingAdvice)
	}
	return err
}

// checkQuotedPath refuses a Windows path in which YAML has replaced the backslashes, such as "C:\temp\new".
func checkQuotedPath(key string, value *yaml.Node) error {
	isFreeText := key == "env" || key == "service-env" || key == "service-arg"
	if value.Style&yaml.DoubleQuotedStyle != 0 && !isFreeText &&
		(escapedDrive.MatchString(value.Value) || (runtime.GOOS == "windows" && escapedChar.MatchString(value.Value))) {
		return fmt.Errorf("key %q has a control character in %q; %s", key, value.Value, quotingAdvice)
	}
	return nil
}
