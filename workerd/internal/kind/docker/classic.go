//go:build linux

package docker

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// Docker's classic builder silently ignores or misreads some things that BuildKit supports, and may then build
// a wrong image. This file looks for those things in a job's options and in its Dockerfile. It reads the
// Dockerfile only as far as that needs, and does not expand variables. A "need" is the reason why a job needs
// BuildKit, as a phrase for a message.

// maxDockerfile is the size in bytes of the largest Dockerfile that BuildKit reads.
const maxDockerfile = 16 << 20

// findBuildKitNeed returns why a request needs BuildKit: the first thing in it that Docker's
// classic builder would skip, misread or refuse. It returns "" if there is none. If cautious is
// set, things that might go wrong count too.
func findBuildKitNeed(r Request, cautious bool) (string, error) {
	if need := findOptionNeed(r); need != "" {
		return need, nil
	}
	f, err := os.Open(r.Dockerfile)
	if err != nil {
		return "", fmt.Errorf("read Dockerfile: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxDockerfile+1))
	if err != nil {
		return "", fmt.Errorf("read Dockerfile: %w", err)
	}
	if len(text) > maxDockerfile {
		return "", jobfault.Failed("the Dockerfile is larger than %d bytes: move its scripts to files of their own", maxDockerfile)
	}
	return findDockerfileNeed(string(text), r.Job, cautious), nil
}

// findOptionNeed is the part of findBuildKitNeed that checks everything but the Dockerfile's text.
func findOptionNeed(r Request) string {
	switch {
	case r.Job.GetBuildkit():
		return "the job asks for it"
	case len(r.Secrets) > 0:
		return "the job has secrets for steps"
	case len(jobkind.Platforms(r.Job)) > 1:
		return "the job has several platforms"
	case hasForeignIgnoreFile(r.Context):
		return ".dockerignore is a link that leads out of the context"
	}
	if _, err := os.Lstat(r.Dockerfile + ".dockerignore"); err == nil {
		return "the Dockerfile has a .dockerignore file of its own"
	}
	for _, a := range r.Job.GetBuildArgs() {
		if slices.Contains(buildKitArgs, a.GetName()) {
			return "the job has the build argument " + a.GetName()
		}
	}
	return ""
}

// buildKitArgs are the build arguments that change how BuildKit builds an image.
var buildKitArgs = []string{"BUILDKIT_SYNTAX", "BUILDKIT_SANDBOX_HOSTNAME", "BUILDKIT_MULTI_PLATFORM", "BUILDKIT_DOCKERFILE_CHECK"}

// hasForeignIgnoreFile reports whether .dockerignore leads out of a context. For the classic builder,
// docker would follow the link with the worker's rights.
func hasForeignIgnoreFile(context string) bool {
	f, err := os.OpenInRoot(context, ".dockerignore")
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	_ = f.Close() // it was only opened
	return false
}

var (
	parserDirective = lazyregexp.New(`^\s*(?:#|//)\s*([a-zA-Z][a-zA-Z0-9]*)\s*=\s*(.+?)\s*$`)
	// shellWord matches a word with its quotes, or a quote that is never closed.
	shellWord   = lazyregexp.New(`(?:[^\s\\"']|\\.?|"(?:[^"\\]|\\.)*"|'[^']*'|["'])+`)
	heredocWord = lazyregexp.New(`^[0-9]*<<-?([^<]*)$`)
	gitAddress  = lazyregexp.New(`(?:^|[\s="'])(?:git://|ssh://|[\w-]+@[\w.-]+:|(?:https?://|\$)[^\s"']*\.git(?:$|[\s"'#?]))`)
	// automaticArg matches the use of an argument that BuildKit predefines.
	automaticArg = lazyregexp.New(`\$\{?((?:BUILD|TARGET)(?:PLATFORM|OS|OSVERSION|ARCH|VARIANT)|TARGETSTAGE)\b`)
)

// classicFlags are the flags that the classic builder honours. It accepts some others, such as
// ADD --checksum, and ignores them.
var classicFlags = map[string][]string{"RUN": nil, "COPY": {"--from", "--chown"}, "ADD": {"--chown"}}

// dockerfileScan holds the declarations of the instructions scanned so far.
type dockerfileScan struct {
	cautious     bool
	lines        map[string]bool     // all lines, trimmed
	values       map[string]bool     // the arguments that have a value in this stage
	globalValues map[string]bool     // the arguments that had a value before the first stage; nil until then
	gitVariable  bool                // some variable holds the address of a git repository
	stage        string              // the name of the current stage
	volumes      map[string][]string // the declared volumes, by stage name
	argStages    map[string]bool     // the names of the stages that declare an ARG
}

// findDockerfileNeed returns the first thing in a Dockerfile's text that needs BuildKit, or "".
func findDockerfileNeed(text string, job *pb.DockerJob, cautious bool) string {
	text = strings.TrimPrefix(text, "\ufeff")
	lines := strings.Split(text, "\n")
	escape, need := readDirectives(lines)
	if need != "" {
		return need
	}
	s := dockerfileScan{cautious: cautious, lines: map[string]bool{}, values: map[string]bool{}, volumes: map[string][]string{},
		argStages: map[string]bool{}}
	for _, line := range lines {
		s.lines[strings.TrimSpace(line)] = true
	}
	for _, a := range job.GetBuildArgs() {
		s.values[a.GetName()] = true
		s.gitVariable = s.gitVariable || gitAddress.MatchString(a.GetValue())
	}
	for _, in := range joinInstructions(lines, escape) {
		if need := s.checkInstruction(shellWord.FindAllString(in.text, -1)); need != "" {
			return fmt.Sprintf("line %d of the Dockerfile has %s", in.line, need)
		}
	}
	return ""
}

// readDirectives returns the character that continues a line, or the directive that needs BuildKit.
func readDirectives(lines []string) (escape, need string) {
	if strings.HasPrefix(lines[0], "#!") {
		lines = lines[1:]
	}
	escape = `\`
	for _, line := range lines {
		m := parserDirective.FindStringSubmatch(line)
		if m == nil {
			break
		}
		switch name := strings.ToLower(m[1]); {
		case name == "escape":
			escape = m[2]
		case name == "syntax", name == "check" && strings.Contains(m[2], "error"):
			return "", "the Dockerfile has the directive # " + name + "="
		}
	}
	return escape, ""
}

// instruction is an instruction of a Dockerfile, with the lines that continue it.
type instruction struct {
	line int // the number of its first line, counted from 1
	text string
}

func joinInstructions(lines []string, escape string) (all []instruction) {
	var text strings.Builder
	first := 0
	for i, line := range lines {
		if bare := strings.TrimSpace(line); bare == "" || bare[0] == '#' {
			continue
		}
		if text.Len() == 0 {
			first = i + 1
		}
		line, continued := strings.CutSuffix(strings.TrimRight(line, " \t\r"), escape)
		text.WriteString(line)
		if !continued || strings.HasSuffix(line, escape) {
			all = append(all, instruction{first, text.String()})
			text.Reset()
		}
	}
	return append(all, instruction{first, text.String()})
}

// checkInstruction returns the part of an instruction that needs BuildKit; "" if there is none.
func (s *dockerfileScan) checkInstruction(words []string) string {
	if len(words) < 2 {
		return ""
	}
	name := strings.ToUpper(words[0])
	args := words[1:]
	rest := strings.Join(args, " ")
	switch name {
	case "ONBUILD":
		if !strings.EqualFold(args[0], name) {
			return s.checkInstruction(args)
		}
	case "FROM":
		if base := s.beginStage(args); s.cautious && s.mayInheritArg(base) {
			return "a stage that may inherit an ARG"
		}
		return s.findUnsetArg(rest)
	case "ARG":
		s.gitVariable = s.gitVariable || gitAddress.MatchString(rest)
		if s.stage != "" {
			s.argStages[s.stage] = true
		}
		return s.declareArgs(args)
	case "ENV":
		s.gitVariable = s.gitVariable || gitAddress.MatchString(rest)
	case "VOLUME":
		s.volumes[s.stage] = append(s.volumes[s.stage], strings.FieldsFunc(rest, func(r rune) bool {
			return strings.ContainsRune(`[]", `, r)
		})...)
	case "RUN", "COPY", "ADD":
		return s.checkStep(name, args, rest)
	}
	return ""
}

// beginStage begins a stage with the words after its FROM, and returns the name of its base.
func (s *dockerfileScan) beginStage(args []string) (base string) {
	args = slices.DeleteFunc(args, func(word string) bool { return strings.HasPrefix(word, "--") })
	if s.globalValues == nil {
		s.globalValues = s.values
	}
	s.stage = ""
	s.values = maps.Clone(s.globalValues)
	if len(args) == 3 {
		s.stage = strings.ToLower(args[2])
	}
	if len(args) > 0 {
		base = strings.ToLower(strings.Trim(args[0], `"'`))
		s.volumes[s.stage] = slices.Clip(s.volumes[base])
	}
	return base
}

// mayInheritArg reports whether a base may be a stage with an ARG. BuildKit passes such an argument on, but the classic
// builder leaves it empty. A name with a variable may be that of any earlier stage.
func (s *dockerfileScan) mayInheritArg(base string) bool {
	return s.argStages[base] || (len(s.argStages) > 0 && strings.Contains(base, "$"))
}

func (s *dockerfileScan) declareArgs(args []string) string {
	for _, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		if !hasValue {
			value = "$" + name // an ARG without a value inherits it from outside the stage
		}
		if need := s.findUnsetArg(value); need != "" {
			return need
		}
		s.values[name] = s.values[name] || hasValue
	}
	return ""
}

// findUnsetArg returns the first argument in a text that only BuildKit would give a value.
func (s *dockerfileScan) findUnsetArg(text string) string {
	for _, m := range automaticArg.FindAllStringSubmatch(text, -1) {
		if !s.values[m[1]] {
			return "the automatic argument " + m[1]
		}
	}
	return ""
}

// checkStep returns what in a RUN, COPY or ADD instruction needs BuildKit, or "".
func (s *dockerfileScan) checkStep(name string, args []string, rest string) string {
	for _, arg := range args {
		flag, _, _ := strings.Cut(arg, "=")
		if flag == "--" || !strings.HasPrefix(flag, "--") {
			break
		}
		if !slices.Contains(classicFlags[name], flag) {
			return fmt.Sprintf("%s %.40s", name, flag)
		}
	}
	switch {
	case s.hasHeredoc(args):
		return "a heredoc"
	case name == "ADD" && s.mayNameRepository(rest):
		return "ADD with a git repository"
	case name == "RUN" && s.mayWriteVolume(rest):
		return "RUN after VOLUME"
	}
	return ""
}

// mayNameRepository reports whether an instruction's arguments have a git address, or a variable
// that may hold one.
func (s *dockerfileScan) mayNameRepository(args string) bool {
	return gitAddress.MatchString(args) || (s.gitVariable && strings.Contains(args, "$"))
}

func (s *dockerfileScan) hasHeredoc(args []string) bool {
	for i, arg := range args {
		m := heredocWord.FindStringSubmatch(arg)
		if m == nil {
			continue
		}
		// Followed by a space, << may also be a shift. It is a heredoc only if the terminating line exists.
		isNextTerminator := i+1 < len(args) && s.lines[strings.Trim(args[i+1], `"'\`)]
		if m[1] != "" || isNextTerminator {
			return true
		}
	}
	return false
}

// maxVolumes limits how many volumes a command is checked against.
const maxVolumes = 100

// mayWriteVolume reports whether a command may write to a volume. The classic builder discards such writes.
func (s *dockerfileScan) mayWriteVolume(command string) bool {
	volumes := s.volumes[s.stage]
	return len(volumes) > maxVolumes || slices.ContainsFunc(volumes, func(volume string) bool {
		return s.cautious || strings.Contains(command, strings.TrimSuffix(volume, "/"))
	})
}
