package dirsync

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// refValues maps the full names of branches, tags and other refs to object ids. Symbolic refs are left out.
type refValues map[string]string

// maxRefBytes is more than the file of any ref needs.
const maxRefBytes = 256

func parsePackedRefs(text []byte) refValues {
	refs := refValues{}
	for line := range strings.Lines(string(text)) {
		id, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		refs.addRef(name, id)
	}
	return refs
}

// addRef adds a ref with the text of its file. It skips whatever is no ref with an id.
func (r refValues) addRef(name, text string) {
	id := strings.TrimSpace(text)
	isRef := strings.HasPrefix(name, "refs/") && fs.ValidPath(strings.ToValidUTF8(name, "_")) && !strings.HasSuffix(name, ".lock")
	if isRef && id != "" && !strings.HasPrefix(id, "ref:") {
		r[name] = id
	}
}

// selectDiffering returns r's values of the refs that other has with another value. The value of a missing ref is "".
func (r refValues) selectDiffering(other refValues) refValues {
	differing := refValues{}
	for _, side := range []refValues{r, other} {
		for name := range side {
			if r[name] != other[name] {
				differing[name] = r[name]
			}
		}
	}
	return differing
}

// readSentRefs returns the user's refs of a repository.
func (t *Tracker) readSentRefs(prefix string) refValues {
	refs := parsePackedRefs(t.gitSettings[prefix+".git/packed-refs"])
	for file, text := range t.gitSettings {
		if name, isInRepository := strings.CutPrefix(file, prefix+".git/"); isInRepository {
			refs.addRef(name, string(text))
		}
	}
	return refs
}

// readRefsOnDisk returns the refs that git finds in a repository now.
func readRefsOnDisk(root *os.Root, prefix string) (refValues, error) {
	packed, _ := readFromDisk(root)(prefix + ".git/packed-refs") // git needs no such file
	refs := parsePackedRefs(packed)
	loose, err := root.OpenRoot(prefix + ".git/refs")
	if err != nil {
		return nil, err
	}
	defer loose.Close()
	return refs, tree.Walk(loose, func(_ tree.Dir, name string, stat tree.Stat) error {
		if stat.Mode.IsRegular() {
			text, _ := tree.ReadFile(loose, name, maxRefBytes) // git may have just removed the file
			refs.addRef("refs/"+name, string(text))
		}
		return nil
	})
}

// updateRefs gives some refs of a repository new values, and deletes those whose value is "".
func (e *editor) updateRefs(prefix string, values refValues) error {
	if err := e.deleteRefs(prefix, values); err != nil { // first, since a new ref may need the name of an old one's directory
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if values[name] == "" {
			continue
		}
		if err := e.writeRef(prefix+".git/"+name, values[name]); err != nil {
			return err
		}
	}
	return nil
}

// deleteRefs deletes the refs whose value is "", both from packed-refs and as files.
func (e *editor) deleteRefs(prefix string, values refValues) error {
	packed, _ := readFromDisk(e.root)(prefix + ".git/packed-refs") // git needs no such file
	var kept []byte
	isDeleted := false
	for line := range strings.Lines(string(packed)) {
		if line[0] != '^' { // a line with ^ belongs to the tag before it
			_, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
			value, isListed := values[name]
			isDeleted = isListed && value == ""
		}
		if !isDeleted {
			kept = append(kept, line...)
		}
	}
	if len(kept) < len(packed) {
		if err := e.replaceInGit(prefix, "packed-refs", kept); err != nil {
			return err
		}
	}
	for name, value := range values {
		if value != "" {
			continue
		}
		if err := e.removeFromGit(prefix + ".git/" + name); err != nil {
			return err
		}
	}
	return nil
}

// removeFromGit removes a file or an empty directory, if there is one.
func (e *editor) removeFromGit(name string) error {
	stat, err := e.disk.Stat(name)
	if tree.IsGone(err) {
		return nil
	}
	dir, base, err := e.disk.EnterParent(name)
	if err != nil {
		return err
	}
	return dir.Remove(base, stat.Mode.IsDir())
}

func (e *editor) writeRef(file, id string) error {
	if err := e.makeDirs(path.Dir(file)); err != nil {
		return err
	}
	if stat, err := e.disk.Stat(file); err == nil && stat.Mode.IsDir() {
		if err := e.removeFromGit(file); err != nil {
			return err
		}
	}
	staged, err := e.stageContent([]byte(id + "\n"))
	if err != nil {
		return err
	}
	return e.moveStaged(staged, file)
}

// makeDirs makes a directory and those above it, unless they exist.
func (e *editor) makeDirs(name string) error {
	if _, err := e.disk.Stat(name); !tree.IsGone(err) || name == "." {
		return err
	}
	if err := e.makeDirs(path.Dir(name)); err != nil {
		return err
	}
	staged := e.newPath()
	if err := e.makeDirOrLink(staged, &bundle.Entry{Type: bundle.Dir}); err != nil {
		return err
	}
	return e.moveStaged(staged, name)
}
