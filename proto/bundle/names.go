package bundle

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/weirbuild/weir/internal/tree"
)

// NameError reports that this system cannot create some entries under their names. Nothing was
// unpacked.
type NameError struct {
	Names []string // the offending names; the rest can be unpacked
	// Twin is the entry whose name collides with Names[0] on this file system. It is "" if the
	// system forbids Names[0] instead.
	Twin string
}

func (e *NameError) Error() string {
	if e.Twin != "" {
		return fmt.Sprintf("cannot unpack both %q and %q: this file system takes them for the same name", e.Twin, e.Names[0])
	}
	return fmt.Sprintf("cannot unpack %q: this system does not allow that name", e.Names[0])
}

// CheckNames returns a *NameError if Unpack would refuse to write all of the entries into root.
func CheckNames(root *os.Root, entries []Entry) error {
	u := &unpacker{root: root, entries: entries, selected: slices.Repeat([]bool{true}, len(entries)), tempName: tree.NewTempName()}
	return u.checkNames()
}

// IsSafeName reports whether an untrusted relative path is valid on this system, cannot escape its
// directory, and has no .git component.
func IsSafeName(name string) bool {
	return isValidName(name) && !slices.ContainsFunc(strings.Split(name, "/"), func(base string) bool {
		return !isLocalName(base) || IsGitName(base)
	})
}

// checkNames returns an error if a selected name is dangerous, is not allowed on this system, or
// collides with another selected name.
func (u *unpacker) checkNames() error {
	for i, e := range u.entries {
		// Checking the last component is enough, because each parent directory is an entry too.
		if _, base := splitName(e.Name); u.selected[i] && u.options.RefuseGit && IsGitName(base) {
			return fmt.Errorf("refusing to unpack %q: files in .git can make git run commands", e.Name)
		}
	}
	if u.findBadNames(tree.FoldName) == nil {
		return nil // the usual case: no need to probe the file system
	}
	return u.findBadNames(probeFolding(u.root, u.tempName))
}

// findBadNames returns a *NameError for the selected names that this system forbids or that collide
// after fold. Two directories may collide: they are merged, which loses nothing.
func (u *unpacker) findBadNames(fold func(string) string) error {
	var bad NameError
	seen := map[string]*Entry{}
	for i := range u.entries {
		e := &u.entries[i]
		if !u.selected[i] || (len(bad.Names) > 0 && tree.IsWithin(e.Name, bad.Names[len(bad.Names)-1])) {
			continue
		}
		_, base := splitName(e.Name)
		folded := fold(e.Name)
		switch twin := seen[folded]; {
		case !isLocalName(base):
			bad.Names = append(bad.Names, e.Name)
		case twin == nil:
			seen[folded] = e
		case twin.Type != Dir || e.Type != Dir:
			bad.Names = append(bad.Names, e.Name)
			if len(bad.Names) == 1 {
				bad.Twin = twin.Name
			}
		}
	}
	if len(bad.Names) == 0 {
		return nil
	}
	return &bad
}

// probeFolding tests whether root's file system ignores case and Unicode normalization. It returns
// a function that maps names to the same string if that file system treats them as the same name.
func probeFolding(root *os.Root, tempName string) func(string) string {
	ignoresCase := runtime.GOOS == "windows" || runtime.GOOS == "darwin"
	ignoresForm := runtime.GOOS == "darwin"
	if probe := tempName + "\u00e9"; root.Mkdir(probe, 0o700) == nil {
		_, caseErr := root.Lstat(strings.ToUpper(tempName) + "\u00e9")
		_, formErr := root.Lstat(tempName + "e\u0301")
		ignoresCase = caseErr == nil
		ignoresForm = formErr == nil
		_ = root.Remove(probe) // a leftover probe directory is empty and harmless
	}
	return func(name string) string {
		if ignoresForm {
			name = norm.NFC.String(name)
		}
		if ignoresCase {
			name = tree.FoldCase(name)
		}
		return name
	}
}
