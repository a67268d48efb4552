package localpaths

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/lazyregexp"
	"github.com/weirbuild/weir/internal/shellquote"
)

// optionIntro matches what may stand before a path in one argument, as in -I/path, --file=/path and PREFIX=/path.
var optionIntro = lazyregexp.New(`^([\w.:-]+=|-[A-Za-z]+)`)

// containerCheckout is where a command in a container finds the working tree.
const containerCheckout = "/workspace"

// IsPathInTree reports whether an argument is an absolute path into the working tree at top, alone or after an option.
func IsPathInTree(argument, top string) bool {
	_, _, isInTree := splitArgument(argument, top)
	return isInTree
}

// TranslateForContainer returns a command whose absolute paths into the working tree at top name a container's copy.
func TranslateForContainer(argv []string, top string) []string {
	translated := slices.Clone(argv)
	for i, argument := range argv {
		intro, rest, isInTree := splitArgument(argument, top)
		if isInTree {
			translated[i] = intro + containerCheckout + rest
		}
	}
	return translated
}

// TranslateForHost does the same for a command on a worker's host. Only the worker knows where that copy is, so a
// shell fills it in and then becomes the command. That works with workers of every release.
func TranslateForHost(argv []string, top string) []string {
	words := []string{"exec"}
	for _, argument := range argv {
		intro, rest, isInTree := splitArgument(argument, top)
		word := shellquote.Join([]string{argument})
		if isInTree {
			word = intro + `"$WEIR_CHECKOUT"` // an intro needs no quotes
		}
		if rest != "" {
			word += shellquote.Join([]string{rest})
		}
		words = append(words, word)
	}
	return []string{"/bin/sh", "-c", strings.Join(words, " ")}
}

// splitArgument returns what stands before and after the path of the working tree. rest is empty, or begins with a slash.
func splitArgument(argument, top string) (intro, rest string, isInTree bool) {
	intro = optionIntro.FindString(argument)
	rest, isInTree = cutTop(argument[len(intro):], top)
	if !isInTree {
		return "", "", false
	}
	return intro, filepath.ToSlash(rest), true
}

// cutTop returns the part of an absolute path that is below top. The path may reach top through links, as $PWD does.
func cutTop(file, top string) (rest string, isInTree bool) {
	topInfo, err := os.Stat(top)
	if err != nil || !filepath.IsAbs(file) {
		return "", false
	}
	for end := len(filepath.VolumeName(file)) + 1; end <= len(file); end++ {
		if end < len(file) && !os.IsPathSeparator(file[end]) {
			continue
		}
		info, err := os.Stat(file[:end])
		if err != nil {
			break
		}
		if os.SameFile(info, topInfo) {
			return file[end:], filepath.IsLocal(filepath.Join(".", file[end:]))
		}
	}
	return "", false
}

// LeavesMention reports whether an argument, such as a script or a list of paths, names top even after its translation.
func LeavesMention(argument, top string) bool {
	_, text, isInTree := splitArgument(argument, top)
	if !isInTree {
		text = argument
	}
	w := &Writer{options: Options{Remote: top}, text: []byte(text)}
	_, isPath := w.findPath(true)
	return isPath
}
