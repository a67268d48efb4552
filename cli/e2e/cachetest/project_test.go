//go:build linux

package cachetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// revision is a state of the project that the jobs build. Its values are digits, so an edit keeps a file's size.
type revision struct {
	units  [len(unitFiles)]int // each unit's value; 0 means that the unit is deleted
	common int                 // src/common.txt
	table  int                 // src/table.txt, from which the build generates build/table.inc
	notes  int                 // build/notes.txt, a tracked file in the cached directory; 0: deleted
	broken bool                // unit b does not compile
}

// unitFiles are the files that the units a, b, c and d include. Inputs replace src/input.txt.
var unitFiles = [...]string{"src/common.txt", "src/input.txt", "build/table.inc", "src/common.txt"}

var firstRevision = revision{units: [...]int{1, 1, 1, 1}, common: 1, table: 1, notes: 1}

func (r revision) String() string {
	text := fmt.Sprintf("units %v common %d table %d notes %d", r.units, r.common, r.table, r.notes)
	if r.broken {
		text += " broken"
	}
	return text
}

// pickOtherDigit returns a digit from 1 to 3 that differs from old. With so few digits, a file
// often returns to an earlier content.
func pickOtherDigit(random *rand.Rand, old int) int { return 1 + (old+random.IntN(2))%3 }

// withEdit returns the revision with one file changed, deleted or brought back.
func (r revision) withEdit(random *rand.Rand) revision {
	changeOrDelete := func(value *int) {
		if *value != 0 && random.IntN(2) == 0 {
			*value = 0
		} else {
			*value = pickOtherDigit(random, *value)
		}
	}
	switch n := random.IntN(7); n {
	case 0, 1:
		r.units[n] = pickOtherDigit(random, r.units[n])
	case 2, 3:
		changeOrDelete(&r.units[n])
	case 4:
		r.common = pickOtherDigit(random, r.common)
	case 5:
		r.table = pickOtherDigit(random, r.table)
	case 6:
		changeOrDelete(&r.notes)
	}
	return r
}

// unit is a source file that is compiled separately.
type unit struct {
	name, includes string
	value          int
	broken         bool
}

func (r revision) listUnits() (all []unit) {
	for i, value := range r.units {
		if name := string(rune('a' + i)); value != 0 {
			all = append(all, unit{name, unitFiles[i], value, r.broken && name == "b"})
		}
	}
	return all
}

// buildScript is the command of every job. Environment variables make it pause, edit a source,
// misdate its outputs or stop halfway.
const buildScript = `set -ef
[ -z "$WEIR_SECRETS" ] || . "$WEIR_SECRETS/settings"
echo "directory: $(pwd -P)"
[ -z "$BRANCH" ] || [ -e build/branch-$BRANCH ] || touch build/branch-$BRANCH
echo branches: $(find . -name 'branch-*' | cut -d - -f 2)
[ -z "$PAUSE" ] || sleep $PAUSE
[ -z "$CLOCK" ] || touch started
[ -z "$PATCH" ] || echo $PATCH >src/common.txt
%s
%s >result
[ ! -e build/notes.txt ] || cat build/notes.txt >>result
cmp -s result build/result || cp result build/result
echo result: $(cat result)
[ -z "$CLOCK" ] || find build -type f -newer started ! -name notes.txt -exec touch -d @$CLOCK {} +
[ -n "$ENDING" ] || exit 0
for output in $(find build -type f -name '*.o' -o -type f -name '*.rlib' -o -type f -name 'app*'); do echo half >$output; done
echo "outputs: half written"
[ $ENDING = fail ] || sleep 1000
exit 1
`

// files are the contents of files, by their paths in the project.
type files map[string]string

func (r revision) listFiles(tool tool) files {
	all := tool.listFiles(r.listUnits())
	all["build.sh"] = fmt.Sprintf(buildScript, tool.build, tool.app)
	all["src/common.txt"] = fmt.Sprintln(r.common)
	all["src/table.txt"] = fmt.Sprintln(r.table)
	all["src/input.txt"] = fmt.Sprintln(0)
	if r.notes != 0 {
		all["build/notes.txt"] = fmt.Sprintln("notes", r.notes)
	}
	return all
}

// workingTree is a directory that is updated as git checkout would: only changed files are written.
type workingTree struct {
	dir   string
	files files
}

func (w *workingTree) updateFiles(t *testing.T, to files) {
	t.Helper()
	for name := range w.files {
		if _, stays := to[name]; !stays {
			testenv.Must(t, os.Remove(filepath.Join(w.dir, name)))
		}
	}
	for name, text := range to {
		if path := filepath.Join(w.dir, name); w.files[name] != text {
			testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
			testenv.Must(t, os.WriteFile(path, []byte(text), 0o644))
		}
	}
	w.files = maps.Clone(to)
}

// formatEach applies format to each unit and concatenates the results. In the format, %[1]s is the
// unit's name and %[2]s is the file that the unit includes.
func formatEach(units []unit, format string) string {
	var all strings.Builder
	for _, u := range units {
		fmt.Fprintf(&all, format, u.name, u.includes)
	}
	return all.String()
}
