package cistep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"unicode"

	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/git/githash"
	"github.com/weirbuild/weir/proto/pb"
)

// A build may compile in a variable of the run, such as its branch. A cache in the checkout notices only the command's
// own variables, and would be cold for each branch if all of the run's counted. So those count that the project
// names. The hashes of commits need not count, since the worker finds them in the outputs.

// notOfBuild are the pathspecs that leave out the files which name the variables for the runner, or for readers.
var notOfBuild = []string{
	":!.github/*.yml", ":!.github/*.yaml", ":!.gitea/*.yml", ":!.gitea/*.yaml", ":!.buildkite/*.yml", ":!.buildkite/*.yaml",
	":!*.gitlab-ci.yml", ":!Jenkinsfile", ":!*.md",
}

// CountNamedVariables adds to a step's own variables those of the run that its command, its prepare script or a file
// that git tracks in treeRoot names. It does so only if the step has a cache in the checkout. It returns a note for
// the user about each variable.
func CountNamedVariables(ctx context.Context, treeRoot string, spec *pb.JobSpec, prepare string) (notes []string) {
	names := listNamesWithoutHash(spec.GetCiRun().GetVariables())
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(spec.SecretEnv, name) }) // the secret overrides it
	if len(names) == 0 || len(describeStep(spec, prepare).Caches) == 0 {
		return nil
	}
	command := jobspec.CommandOf(spec)
	reasons, err := searchTrackedFiles(ctx, treeRoot, names)
	if err != nil {
		for _, name := range names {
			reasons[name] = fmt.Sprintf("the files could not be searched for it (%v)", err)
		}
	}
	commandTexts := slices.Clone(command.Argv)
	for _, v := range command.Env { // make expands the variables in a value
		commandTexts = append(commandTexts, v.Value)
	}
	maps.Copy(reasons, searchText(prepare, names, "prepare names it"))
	maps.Copy(reasons, searchText(strings.Join(commandTexts, " "), names, "the command names it"))
	for _, v := range spec.CiRun.Variables {
		if why := reasons[v.Name]; why != "" {
			command.Env = append(command.Env, &pb.EnvVar{Name: v.Name, Value: v.Value})
			notes = append(notes, fmt.Sprintf("caches in the checkout notice a new value of %s, since %s; if the build does not need it, add --env %[1]s=", v.Name, why))
		}
	}
	return notes
}

// listNamesWithoutHash returns the names of the variables whose values are not hashes of commits.
func listNamesWithoutHash(variables []*pb.EnvVar) (names []string) {
	var values []string
	for _, v := range variables {
		values = append(values, v.Value)
	}
	for _, v := range variables {
		if !githash.IsAmong(v.Value, values) {
			names = append(names, v.Name)
		}
	}
	return names
}

// searchText returns why for each of the names that text has as a whole word.
func searchText(text string, names []string, why string) (reasons map[string]string) {
	reasons = map[string]string{}
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		if slices.Contains(names, word) {
			reasons[word] = why
		}
	}
	return reasons
}

// searchTrackedFiles says for each of the names which file has it as a whole word, if one does.
func searchTrackedFiles(ctx context.Context, dir string, names []string) (reasons map[string]string, _ error) {
	// The options with "no" override the user's settings. Without --text, git would not print the matches in
	// a file with the attribute -diff.
	args := []string{"grep", "--recurse-submodules", "--no-color", "--no-line-number", "--no-column", "--text", "--null",
		"--only-matching", "--word-regexp", "--fixed-strings"}
	for _, name := range names {
		args = append(args, "-e", name)
	}
	matches, err := gitcmd.Run(ctx, dir, nil, slices.Concat(args, []string{"--"}, notOfBuild)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 { // nothing matches
		err = nil
	}
	reasons = map[string]string{}
	for matches != "" {
		var file, name string
		file, matches, _ = strings.Cut(matches, "\x00")
		name, matches, _ = strings.Cut(matches, "\n")
		if reasons[name] == "" {
			reasons[name] = fmt.Sprintf("%q names it", file)
		}
	}
	return reasons, err
}
