//go:build linux

package docker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// BuildKit passes an ARG on to the stages that start from its stage. The classic builder forgets
// all arguments at FROM, and expands them to nothing. This file finds the instructions that suffer.

var (
	// variableUse matches the use of a variable, with its name and its default value.
	variableUse = lazyregexp.New(`\$\{?(\w+)(?::?-([^}]*)\})?`)
	// quotedText matches an escaped character, or a text in quotes.
	quotedText  = lazyregexp.New(`\\.|'[^']*'|"(?:[^"\\]|\\.)*"`)
	escapedChar = lazyregexp.New(`\\.`)
	// scriptFlag matches a flag such as -c, by which a command hands a quoted text to another shell.
	scriptFlag = lazyregexp.New(`[\s"]-[a-z]*c[\s"]`)
	// shellCommand matches one command of a list.
	shellCommand = lazyregexp.New(`[^;&]+`)
	// shellAssignment matches a command that sets a variable, with the variable's name.
	shellAssignment = lazyregexp.New(`^\s*(?:export )?(\w+)=|\b(?:for|read(?: -r)?) (\w+)`)
	// proxyArg matches the arguments that the classic builder gives to all stages.
	proxyArg = lazyregexp.New(`(?i)^(?:https?|ftp|no|all)_proxy$`)
)

// argStage is what a stage of a Dockerfile does with arguments.
type argStage struct {
	name    string
	sources []string          // the names or numbers of its base, and of what it copies from
	args    map[string]string // the values of its arguments under BuildKit
	lost    map[string]string // the part of args that the classic builder lacks
	isEnv   map[string]bool   // the names that ENV has set, which both builders pass on
	need    string            // the first instruction that uses a lost argument
}

// findLostArg returns the first use of a base stage's argument in the stages that a job needs, or "".
// If cautious is set, uses that the Dockerfile does not show count too.
func findLostArg(instructions []instruction, job *pb.DockerJob, cautious bool) string {
	given := map[string]string{}
	for _, a := range job.GetBuildArgs() {
		given[a.GetName()] = a.GetValue()
	}
	global := newArgStage(nil, nil) // holds the arguments before the first FROM
	stage := global
	var stages []*argStage
	stagesByName := map[string]*argStage{}
	for _, in := range instructions {
		words := shellWord.FindAllString(in.text, -1)
		if len(words) < 2 {
			continue
		}
		name, args := strings.ToUpper(words[0]), words[1:]
		if use := stage.findUse(name, strings.Join(args, " "), cautious); use != "" && stage.need == "" {
			stage.need = fmt.Sprintf("line %d of the Dockerfile has %s", in.line, use)
		}
		switch name {
		case "FROM":
			stage = newArgStage(args, stagesByName)
			stagesByName[stage.name] = stage
			stages = append(stages, stage)
		case "ARG":
			stage.declareArgs(args, given, global.args)
		case "ENV":
			stage.declareVariables(args)
		case "COPY":
			for _, arg := range args {
				if source, ok := strings.CutPrefix(arg, "--from="); ok {
					stage.sources = append(stage.sources, source)
				}
			}
		}
	}
	return findNeedOfTarget(stages, job.GetTarget())
}

// newArgStage begins a stage with the words after its FROM.
func newArgStage(words []string, stagesByName map[string]*argStage) *argStage {
	s := &argStage{args: map[string]string{}, lost: map[string]string{}, isEnv: map[string]bool{}}
	words = slices.DeleteFunc(words, func(word string) bool { return strings.HasPrefix(word, "--") })
	if len(words) == 0 {
		return s
	}
	if len(words) == 3 {
		s.name = strings.ToLower(words[2])
	}
	s.sources = []string{words[0]}
	if base := stagesByName[strings.ToLower(words[0])]; base != nil {
		s.args, s.lost, s.isEnv = maps.Clone(base.args), maps.Clone(base.args), maps.Clone(base.isEnv)
	}
	return s
}

// declareArgs notes the values that an ARG instruction gives to its names.
func (s *argStage) declareArgs(words []string, given, global map[string]string) {
	for _, word := range words {
		name, value, hasValue := strings.Cut(word, "=")
		value = strings.Trim(value, `"'`)
		if !hasValue {
			value, hasValue = global[name]
		}
		if givenValue, ok := given[name]; ok {
			value, hasValue = givenValue, true
			if proxyArg.MatchString(name) {
				continue
			}
		}
		if hasValue && !s.isEnv[name] {
			s.args[name] = value
			delete(s.lost, name)
		}
	}
}

// declareVariables notes the names that an ENV instruction sets.
func (s *argStage) declareVariables(words []string) {
	for _, word := range words {
		name, _, hasEquals := strings.Cut(word, "=")
		s.isEnv[name] = true
		delete(s.args, name)
		delete(s.lost, name)
		if !hasEquals { // the form ENV NAME VALUE
			return
		}
	}
}

// findUse returns the first lost argument whose absence changes an instruction, or "".
func (s *argStage) findUse(instruction, text string, cautious bool) string {
	switch {
	case len(s.lost) == 0:
		return ""
	case slices.Contains([]string{"FROM", "CMD", "ENTRYPOINT", "HEALTHCHECK", "ONBUILD"}, instruction):
		return "" // these do not see the stage's arguments
	case cautious && instruction == "RUN":
		return "RUN with the arguments of a base stage"
	case instruction != "RUN" || !scriptFlag.MatchString(text):
		if instruction == "RUN" && json.Valid([]byte(text)) { // no shell expands this form
			return ""
		}
		text = quotedText.ReplaceAllStringFunc(text, keepExpandedText)
	}
	isAssigned := map[string]bool{}
	for _, command := range shellCommand.FindAllString(text, -1) {
		for _, m := range variableUse.FindAllStringSubmatch(command, -1) {
			name, fallback := m[1], m[2]
			if value := s.lost[name]; value != "" && value != fallback && !isAssigned[name] {
				return fmt.Sprintf("the argument %.40s of a base stage", name)
			}
		}
		if m := shellAssignment.FindStringSubmatch(command); m != nil && instruction == "RUN" {
			isAssigned[m[1]+m[2]] = true
		}
	}
	return ""
}

// keepExpandedText returns the part of a match of quotedText in which variables are expanded.
func keepExpandedText(quoted string) string {
	if quoted[0] != '"' {
		return "''"
	}
	return escapedChar.ReplaceAllString(quoted, "''")
}

// findNeedOfTarget returns the first need among a target and the stages that it is built from.
func findNeedOfTarget(stages []*argStage, target string) (need string) {
	isWanted := map[string]bool{cmp.Or(strings.ToLower(target), strconv.Itoa(len(stages)-1)): true}
	hasVariableSource := false // a source such as $BASE may be any earlier stage
	for i, stage := range slices.Backward(stages) {
		if !hasVariableSource && !isWanted[strconv.Itoa(i)] && !isWanted[stage.name] {
			continue
		}
		need = cmp.Or(stage.need, need)
		for _, source := range stage.sources {
			isWanted[strings.ToLower(strings.Trim(source, `"'`))] = true
			hasVariableSource = hasVariableSource || strings.Contains(source, "$")
		}
	}
	return need
}
