package dirsync

import (
	"fmt"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
)

// A file is "hidden" if it was written back to the user's tree and git then began to ignore it. It
// stays in the workspace as an output. Unlike other outputs, the user has had it. So if it is
// missing from the upload when git stops ignoring it, the user has deleted it.

// hideName remembers a name that becomes an output, or the outermost ignored directory above it.
func (p *planner) hideName(name string) {
	for path.Dir(name) != "." && !p.after.belongs(path.Dir(name), tree.Directory) {
		name = path.Dir(name)
	}
	if len(p.hidden) == 0 || string(p.hidden[len(p.hidden)-1]) != name { // names come in order
		p.hidden = append(p.hidden, []byte(name))
	}
}

// planHidden decides whether each name in State.Hidden stays or is removed. A name goes if git no
// longer ignores it and the user no longer has it (rule 2). If the worker cannot tell, it returns a
// *UnknownStateError (rule 6).
func (p *planner) planHidden(disk *tree.Cursor, hasNewRules bool) error {
	for _, hidden := range p.last.Hidden {
		name := string(hidden)
		stat, err := disk.Stat(name)
		if err != nil { // a command has removed it
			continue
		}
		f := &tree.File{Name: name, Type: tree.TypeOf(stat.Mode), Layer: noLayer}
		sent := tree.Find(p.upload.Files, name)
		switch {
		case f.Type != tree.Directory && (sent != nil || p.last.Has(name)): // it is a source again
		case !hasNewRules || !p.after.belongs(name, f.Type):
			p.hidden = append(p.hidden, hidden)
		case p.isIgnored[name] || p.isIgnored[name+"/"] || p.isEdited[name] || p.last.isStillIgnored[name]: // the user still has it
			p.hidden = append(p.hidden, hidden)
		case p.before.belongs(name, f.Type):
			// a command has changed the ignore rules, and the file was written back then
		case sent == nil:
			p.planRemoval(f)
		case sent.Type == tree.Directory:
			return &UnknownStateError{fmt.Sprintf("git no longer ignores %q, and the worker cannot tell what you have deleted there", name)}
		}
	}
	slices.SortFunc(p.hidden, slices.Compare)
	p.hidden = slices.CompactFunc(p.hidden, slices.Equal)
	return nil
}
