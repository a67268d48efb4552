package localpaths

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/lazyregexp"
)

// optionIntro matches what may stand before a path in one argument, as in -I/path and --file=/path.
var optionIntro = lazyregexp.New(`^(--?[\w-]+=|-[A-Za-z])`)

// MakeRelative rewrites an argument that is an absolute path into the working tree at top, so that a command finds it
// in any copy of the tree. dir is the command's directory in the tree, with slashes. Any other argument stays as it is.
func MakeRelative(argument, top, dir string) string {
	intro := optionIntro.FindString(argument)
	name, isInTree := cutTop(argument[len(intro):], top)
	if !isInTree {
		return argument
	}
	relative, err := filepath.Rel(filepath.FromSlash(dir), name)
	if err != nil {
		return argument
	}
	relative = filepath.ToSlash(relative)
	first, _, _ := strings.Cut(relative, "/")
	if first != "." && first != ".." { // so that it is no option, and no program in PATH
		relative = "./" + relative
	}
	if strings.HasSuffix(argument, "/.") && !strings.HasSuffix(relative, ".") { // cp and rsync see the difference
		relative += "/."
	} else if strings.HasSuffix(argument, "/") {
		relative += "/"
	}
	return intro + relative
}

// cutTop returns the part of an absolute path that is below top. The path may reach top through links, as $PWD does.
func cutTop(file, top string) (name string, isInTree bool) {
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
			name = filepath.Join(".", file[end:])
			return name, filepath.IsLocal(name)
		}
	}
	return "", false
}

// Mentions reports whether the path top stands anywhere in a text, such as a script.
func Mentions(text, top string) bool {
	w := &Writer{options: Options{Remote: top}, text: []byte(text)}
	_, isPath := w.findPath(true)
	return isPath
}
