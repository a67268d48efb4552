package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// On Windows, a program gets a single command line, and splits it into arguments itself. Nearly all
// programs do that as the C library does. cmd.exe, which also runs batch files, does not.

// buildCommandLine returns the program to start and its command line.
func (c Command) buildCommandLine() (program, line string, err error) {
	if program, err = c.lookPath(); err != nil {
		return "", "", err
	}
	hasLineBreak := slices.ContainsFunc(c.Argv, func(arg string) bool { return strings.ContainsAny(arg, "\r\n") })
	switch name := strings.ToLower(filepath.Base(program)); {
	case name == "cmd.exe" && hasLineBreak:
		return "", "", c.startError(syscall.EINVAL,
			"its arguments cannot contain line breaks, since it runs only the first line: "+
				"join the commands with &&, or use a batch file")
	case name == "cmd.exe":
		return program, quoteForCmd(program, c.Argv[1:]), nil
	case strings.HasSuffix(name, ".bat"), strings.HasSuffix(name, ".cmd"):
		if hasLineBreak {
			return "", "", c.startError(syscall.EINVAL, "the arguments of a batch file cannot contain line breaks")
		}
		shell := filepath.Join(RootDir(), "System32", "cmd.exe")
		return shell, `"` + shell + `" /d /e:on /v:off /s /c "` + quoteForBatch(append([]string{program}, c.Argv[1:]...)) + `"`, nil
	}
	return program, windows.ComposeCommandLine(append([]string{program}, c.Argv[1:]...)), nil
}

// quoteForCmd returns the command line for cmd.exe. A single argument after /c is a cmd script, as
// with sh -c, and is passed unchanged. If several arguments follow /c, those with spaces are put in
// quotes.
func quoteForCmd(program string, args []string) string {
	at := slices.IndexFunc(args, func(arg string) bool { return strings.EqualFold(arg, "/c") || strings.EqualFold(arg, "/k") })
	if at < 0 {
		return windows.ComposeCommandLine(append([]string{program}, args...))
	}
	words := slices.Clone(args[at+1:])
	for i, word := range words {
		hasBareSpace := strings.ContainsAny(word, " \t") && !strings.Contains(word, `"`)
		if len(words) > 1 && (word == "" || hasBareSpace) {
			words[i] = `"` + word + `"`
		}
	}
	// With /s, cmd.exe removes the outer quotes and no others.
	start := slices.Concat([]string{program}, args[:at], []string{"/s", args[at]})
	return windows.ComposeCommandLine(start) + ` "` + strings.Join(words, " ") + `"`
}

var plainWord = lazyregexp.New(`^[\w#$*+./:?@\\-]+$`)

// quoteForBatch joins words so that cmd.exe runs and expands nothing in them. A quote is doubled.
// Each percent sign is followed by an empty substring of a variable (%cd:~,%), which keeps it from
// beginning a variable's name.
func quoteForBatch(words []string) string {
	escape := strings.NewReplacer(`"`, `""`, `%`, `%%cd:~,%`)
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = word
		if !plainWord.MatchString(word) {
			quoted[i] = `"` + escape.Replace(word) + `"`
		}
	}
	return strings.Join(quoted, " ")
}

// lookPath finds a program with the command's own PATH and PATHEXT. As on Unix, a program in the working
// directory needs a path, so that a repository cannot replace git or cmd.
func (c Command) lookPath() (string, error) {
	dirs := []string{""}
	why := "no such file"
	if !strings.ContainsAny(c.Argv[0], `/\:`) {
		dirs = slices.DeleteFunc(filepath.SplitList(lookUpEnv(c.Env, "PATH")), func(dir string) bool { return dir == "" })
		why = "command not found"
	}
	if path := c.findProgram(c.Argv[0], dirs); path != "" {
		return filepath.Abs(path) // Abs drops trailing dots and spaces, which would hide a batch file's extension.
	}
	return "", c.startError(syscall.ENOENT, why+c.adviseOnMissingProgram())
}

// cmdBuiltins are the commands that exist only inside cmd.exe.
var cmdBuiltins = strings.Fields(`assoc call cd chdir cls copy date del dir echo erase exit for ftype if md mkdir mklink move
	path pause popd pushd rd rem ren rename rmdir set start time title type ver vol`)

// adviseOnMissingProgram returns the end of the message about a program that was not found, or "".
func (c Command) adviseOnMissingProgram() string {
	name := c.Argv[0]
	firstWord, _, hasSpace := strings.Cut(name, " ")
	switch isPath := strings.ContainsAny(name, `/\:`); {
	case !isPath && c.findProgram(name, []string{""}) != "":
		return "; a program in the working directory needs a path: write ./" + name
	case name == "/bin/sh":
		return "; Windows has none, and weir exec needs it for an absolute path into your tree: give a relative one"
	case slices.Contains(cmdBuiltins, strings.ToLower(name)):
		return "; it is built into cmd.exe: put cmd /c before it"
	case strings.ContainsAny(name, "&|<>") || (hasSpace && c.mayBeProgram(firstWord)):
		return "; to run a command line, put cmd /c before it"
	case !isPath && strings.Contains(strings.ToUpper(lookUpEnv(c.Env, "PATH")), "%PATH%"):
		return "; --env PATH replaces the whole path, and %PATH% in it is not expanded"
	}
	return ""
}

// mayBeProgram reports whether a word is a bare name, or the path of a program that exists.
func (c Command) mayBeProgram(word string) bool {
	return !strings.ContainsAny(word, `/\:`) || c.findProgram(word, []string{""}) != ""
}

// findProgram returns the first file in dirs that has the name, perhaps with an extension, or "".
func (c Command) findProgram(name string, dirs []string) string {
	extensions := filepath.SplitList(strings.ToLower(cmp.Or(lookUpEnv(c.Env, "PATHEXT"), ".com;.exe;.bat;.cmd")))
	if filepath.Ext(name) != "" {
		extensions = slices.Insert(extensions, 0, "")
	}
	for _, dir := range dirs {
		for _, extension := range extensions {
			path := filepath.Join(dir, name+extension)
			if !filepath.IsAbs(path) {
				path = filepath.Join(c.Dir, path)
			}
			if info, err := os.Stat(path); err == nil && !info.IsDir() {
				return path
			}
		}
	}
	return ""
}

// classifyStartError returns a *StartError, unless the machine is at fault.
func (c Command) classifyStartError(err error) error {
	errno, ok := errors.AsType[syscall.Errno](err)
	switch {
	case !ok, syserr.IsExhausted(err):
		return fmt.Errorf("start %q: %w", c.Argv[0], err)
	case errno == windows.ERROR_BAD_EXE_FORMAT:
		return c.startError(errno, "it is not a program for Windows: put its interpreter before it")
	case errno == windows.ERROR_FILENAME_EXCED_RANGE:
		return c.startError(errno, "its arguments are too long")
	case errno == windows.ERROR_DIRECTORY:
		return c.startError(errno, "Windows starts no program in a directory whose path is longer than 258 characters")
	}
	return c.startError(errno, errno.Error())
}

func (c Command) startError(errno syscall.Errno, why string) error {
	return &StartError{Argv0: c.Argv[0], Errno: errno, Why: why}
}
