package gitexport

import (
	"context"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// An upload may leave a file out of the working tree, and still send it in .git. A file counts as readable
// if the export has a version under its name, or has its present content under any name or none.

// exportedObjects describes the objects of an export.
type exportedObjects struct {
	ids, commits []string
	has          map[string]bool
	blobSizes    map[string]int64
}

func (x *export) describeExportedObjects(ctx context.Context) (*exportedObjects, error) {
	out, err := x.runExportGit(ctx, nil, "cat-file", "--buffer", "--batch-all-objects", "--unordered", "--batch-check")
	if err != nil {
		return nil, err
	}
	e := &exportedObjects{blobSizes: map[string]int64{}}
	for line := range strings.Lines(out) {
		fields := strings.Fields(line) // the id, the type and the size
		e.ids = append(e.ids, fields[0])
		switch fields[1] {
		case "commit":
			e.commits = append(e.commits, fields[0])
		case "blob":
			e.blobSizes[fields[0]], _ = strconv.ParseInt(fields[2], 10, 64)
		}
	}
	e.has = makeIDSet(e.ids)
	return e, nil
}

// nameSet holds names of files, and of directories that stand for all their files.
type nameSet struct{ isListed, isParent map[string]bool }

func makeNameSet(names []string) nameSet {
	s := nameSet{makeIDSet(names), map[string]bool{}}
	for _, name := range names {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			s.isParent[dir] = true
		}
	}
	return s
}

func (s nameSet) coversName(name string) bool {
	for ; name != "." && name != "/"; name = path.Dir(name) {
		if s.isListed[name] {
			return true
		}
	}
	return false
}

// listReadableFiles returns the readable files among names, and in the directories among them. isEarlier
// has the objects that only earlier uploads have needed.
func (x *export) listReadableFiles(ctx context.Context, names []string, e *exportedObjects, isEarlier map[string]bool) ([]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	wanted := makeNameSet(names)
	readable, err := x.findNamesInCommits(ctx, wanted, e)
	if err != nil {
		return nil, err
	}
	index, err := x.listIndex(ctx)
	for _, entry := range index {
		about, name, _ := strings.Cut(entry, "\t")
		if e.blobSizes[strings.Fields(about)[2]] > 0 && wanted.coversName(name) {
			readable = append(readable, name)
		}
	}
	for id, stagedNames := range x.readStagedNames() {
		for _, quoted := range stagedNames {
			if name := unquoteName(quoted); e.blobSizes[id] > 0 && wanted.coversName(name) {
				readable = append(readable, name)
			}
		}
	}
	return append(readable, x.findNamesByContent(names, e, isEarlier)...), err
}

// findNamesInCommits returns the wanted names under which an exported commit has an exported file.
// git rev-list --objects would give only one name for each object.
func (x *export) findNamesInCommits(ctx context.Context, wanted nameSet, e *exportedObjects) (found []string, err error) {
	dirsOfTrees := map[string][]string{} // the trees of one depth, with the names that they have
	err = x.visitExportedObjects(ctx, e.commits, func(_, content string) {
		if root, _, _ := strings.Cut(strings.TrimPrefix(content, "tree "), "\n"); e.has[root] {
			dirsOfTrees[strings.Clone(root)] = []string{"."}
		}
	})
	isFound := map[string]bool{}
	for err == nil && len(dirsOfTrees) > 0 {
		deeper := map[string][]string{}
		err = x.visitExportedObjects(ctx, slices.Collect(maps.Keys(dirsOfTrees)), func(tree, content string) {
			for _, dir := range dirsOfTrees[tree] {
				visitTreeEntries(content, len(tree)/2, func(base, rawID string, isTree bool) {
					name := path.Join(dir, base)
					if !wanted.coversName(name) && (!isTree || !wanted.isParent[name]) {
						return
					}
					if id := hex.EncodeToString([]byte(rawID)); e.blobSizes[id] > 0 {
						isFound[name] = true
					} else if isTree && e.has[id] && !slices.Contains(deeper[id], name) {
						deeper[id] = append(deeper[id], name)
					}
				})
			}
		})
		dirsOfTrees = deeper
	}
	return slices.Collect(maps.Keys(isFound)), err
}

// visitTreeEntries parses a tree object, in which each entry is a mode, a space, a name, a zero byte and an id.
func visitTreeEntries(content string, idBytes int, visit func(name, rawID string, isTree bool)) {
	for {
		modeAndName, rest, _ := strings.Cut(content, "\x00")
		if len(rest) < idBytes {
			return
		}
		mode, name, _ := strings.Cut(modeAndName, " ")
		visit(name, rest[:idBytes], strings.TrimPrefix(mode, "0") == "40000")
		content = rest[idBytes:]
	}
}

// visitExportedObjects calls visit with the content of each of ids, all of which the export must have.
func (x *export) visitExportedObjects(ctx context.Context, ids []string, visit func(id, content string)) error {
	const objectsPerCommand = 5000
	for chunk := range slices.Chunk(ids, objectsPerCommand) {
		out, err := x.runExportGit(ctx, chunk, "cat-file", "--buffer", "--batch=%(objectsize)")
		if err != nil {
			return err
		}
		for _, id := range chunk {
			header, rest, _ := strings.Cut(out, "\n")
			size, err := strconv.Atoi(header)
			if err != nil || size >= len(rest) {
				return fmt.Errorf("git cat-file in %s has answered %q", x.to, header)
			}
			visit(id, rest[:size])
			out = rest[size+1:]
		}
	}
	return nil
}

// findNamesByContent returns the files among names whose content the export has. A directory may hold
// gigabytes, so its files are compared only with the objects in isEarlier, which may have lost their names.
func (x *export) findNamesByContent(names []string, e *exportedObjects, isEarlier map[string]bool) (found []string) {
	isSize := map[int64]bool{}
	isEarlierSize := map[int64]bool{}
	for id, size := range e.blobSizes {
		isSize[size] = true
		if isEarlier[id] {
			isEarlierSize[size] = true
		}
	}
	for _, name := range names {
		dir := filepath.Join(x.from, filepath.FromSlash(name))
		// Ignore errors: a removed or unreadable file has no content to compare.
		_ = filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error {
			if err != nil || (d.IsDir() && len(isEarlierSize) == 0) {
				return fs.SkipDir
			}
			hasSize := isSize
			hasID := e.has
			if file != dir {
				hasSize = isEarlierSize
				hasID = isEarlier
			}
			if info, err := d.Info(); err == nil && hasSize[info.Size()] {
				if slices.ContainsFunc(computeBlobIDs(file, x.refs.objectFormat), func(id string) bool { return hasID[id] }) {
					found = append(found, name+filepath.ToSlash(file[len(dir):]))
				}
			}
			return nil
		})
	}
	return found
}
