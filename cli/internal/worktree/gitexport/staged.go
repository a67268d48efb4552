package gitexport

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
)

// An export keeps a file that was staged and unstaged again, but no tree names it. So the export records the names.

func (x *export) findStagedNamesFile() string { return x.noteFile + "-staged" }

// readStagedNames returns the names, as git quotes them, under which objects were staged at earlier exports.
func (x *export) readStagedNames() map[string][]string {
	text, _ := os.ReadFile(x.findStagedNamesFile()) // missing until something is staged
	names := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		if id, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " "); name != "" {
			names[id] = append(names[id], name)
		}
	}
	return names
}

// recordStagedNames adds the staged files to the record. After a change of the history, it also removes
// the objects that the export has lost.
func (x *export) recordStagedNames(ctx context.Context) error {
	// Ignore the error: only a dry run reads the record, and it reports a git diff that fails.
	staged, _ := x.runGit(ctx, nil, "diff", "--cached", "--raw", "--no-abbrev", "--no-renames",
		"--no-color", "--ignore-submodules", "--diff-filter=AMT")
	staged = staged[:strings.LastIndex(staged, "\n")+1]
	names := x.readStagedNames()
	for name, ids := range parseFileChanges(staged).versions {
		names[ids[0]] = append(names[ids[0]], name)
	}
	if len(names) == 0 {
		return nil
	}
	if x.plan != nil {
		exported, err := x.listExportedObjects(ctx)
		if err != nil {
			return err
		}
		isExported := makeIDSet(exported)
		maps.DeleteFunc(names, func(id string, _ []string) bool { return !isExported[id] })
	}
	var lines []string
	for id, itsNames := range names {
		for _, name := range itsNames {
			lines = append(lines, id+" "+name+"\n")
		}
	}
	slices.Sort(lines)
	return writeIfChanged(x.findStagedNamesFile(), []byte(strings.Join(slices.Compact(lines), "")))
}
