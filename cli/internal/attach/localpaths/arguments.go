package localpaths

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// optionIntro matches a prefix that may come before a path in the same argument, as in -I/path,
// --file=/path and PREFIX=/path.
var optionIntro = lazyregexp.New(`^([\w.:-]+=|-[A-Za-z]+)`)

// containerCheckout is where a command in a container finds the working tree.
const containerCheckout = "/workspace"

// IsPathInTree reports whether an argument is an absolute path into the working tree at treeRoot, alone or after an option.
func IsPathInTree(argument, treeRoot string) bool {
	_, _, isInTree := splitArgument(argument, treeRoot)
	return isInTree
}

// TranslateForContainer rewrites the arguments that are absolute paths into the working tree at
// treeRoot, so that they point into the container's copy of the tree.
func TranslateForContainer(argv []string, treeRoot string) []string {
	translated := slices.Clone(argv)
	for i, argument := range argv {
		intro, rest, isInTree := splitArgument(argument, treeRoot)
		if isInTree {
			translated[i] = intro + containerCheckout + rest
		}
	}
	return translated
}

// TranslateForHost is like TranslateForContainer, for a command that runs directly on a worker's
// host. Only the worker knows where its copy of the tree is, so the command is wrapped in a shell
// that expands $WEIR_CHECKOUT and then execs it. That works with workers of every release.
func TranslateForHost(argv []string, treeRoot string) []string {
	words := []string{"exec"}
	for _, argument := range argv {
		intro, rest, isInTree := splitArgument(argument, treeRoot)
		word := shellquote.Join([]string{argument})
		if isInTree {
			word = intro + `"$WEIR_CHECKOUT"` // intro never contains characters that need quoting
		}
		if rest != "" {
			word += shellquote.Join([]string{rest})
		}
		words = append(words, word)
	}
	return []string{"/bin/sh", "-c", strings.Join(words, " ")}
}

// splitArgument splits an argument around the working tree's path treeRoot, and returns the text before
// it (intro) and after it (rest). rest is empty or begins with a slash.
func splitArgument(argument, treeRoot string) (intro, rest string, isInTree bool) {
	intro = optionIntro.FindString(argument)
	rest, isInTree = cutTreeRoot(argument[len(intro):], treeRoot)
	if !isInTree {
		return "", "", false
	}
	return intro, filepath.ToSlash(rest), true
}

// cutTreeRoot returns the part of an absolute path that is below treeRoot. The path may reach treeRoot through
// symbolic links, as $PWD can.
func cutTreeRoot(file, treeRoot string) (rest string, isInTree bool) {
	topInfo, err := os.Stat(treeRoot)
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

// MentionsTreeAfterTranslation reports whether an argument would still contain the path treeRoot after translation.
// That happens if the argument is a script or a list of paths.
func MentionsTreeAfterTranslation(argument, treeRoot string) bool {
	_, text, isInTree := splitArgument(argument, treeRoot)
	if !isInTree {
		text = argument
	}
	w := &Writer{options: Options{Remote: treeRoot}, text: []byte(text)}
	_, isPath := w.findPath(true)
	return isPath
}
