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

// NameError says that entries cannot have their names on this system. Nothing was unpacked.
type NameError struct {
	Names []string // without these, the rest can be unpacked
	Twin  string   // the entry that the file system takes Names[0] for; "": that name is forbidden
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

// IsSafeName reports whether a name from elsewhere stays in its directory on this system, and out of every .git.
func IsSafeName(name string) bool {
	return isValidName(name) && !slices.ContainsFunc(strings.Split(name, "/"), func(base string) bool { return !isLocalName(base) || IsGitName(base) })
}

// checkNames refuses the selected names that are dangerous, impossible, or would replace each other.
func (u *unpacker) checkNames() error {
	for i, e := range u.entries {
		// The other components are entries too.
		if _, base := splitName(e.Name); u.selected[i] && u.options.RefuseGit && IsGitName(base) {
			return fmt.Errorf("refusing to unpack %q: files in .git can make git run commands", e.Name)
		}
	}
	if u.findBadNames(tree.FoldName) == nil {
		return nil // as nearly always, so the file system needs no test
	}
	return u.findBadNames(probeFolding(u.root, u.tempName))
}

// findBadNames returns a *NameError or nil. Directories whose names fold alike become one, which loses nothing.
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

// probeFolding returns a function that makes names equal if root's file system takes them for the same.
func probeFolding(root *os.Root, tempName string) func(string) string {
	ignoresCase, ignoresForm := runtime.GOOS == "windows" || runtime.GOOS == "darwin", runtime.GOOS == "darwin"
	if probe := tempName + "\u00e9"; root.Mkdir(probe, 0o700) == nil {
		_, caseErr := root.Lstat(strings.ToUpper(tempName) + "\u00e9")
		_, formErr := root.Lstat(tempName + "e\u0301")
		ignoresCase, ignoresForm = caseErr == nil, formErr == nil
		_ = root.Remove(probe) // it is empty and harmless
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
