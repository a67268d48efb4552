package verdict

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const workerd = "github.com/weirbuild/weir/workerd"

// ownExits are the places that say how a build, or a guest in it, has ended. They may make a new outcome of any kind.
var ownExits = []string{"/executor/ended.go", "/executor/guests.go", "/internal/consoles/job.go", "/internal/kind/"}

// listedPackage is a package as go list describes it.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

func TestOnlyVerdictChangesOutcomes(t *testing.T) {
	testenv.Slow(t, "checks the types of the whole worker")
	t.Parallel()
	packages := listPackages(t)
	files := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(packages[path].Export)
	})}
	inVerdict := 0
	for path, p := range packages {
		if !strings.HasPrefix(path, workerd) {
			continue
		}
		var syntax []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, 0)
			testenv.Must(t, err)
			syntax = append(syntax, file)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
		_, err := config.Check(path, files, syntax, info)
		testenv.Must(t, err)
		for i, file := range syntax {
			name := path + "/" + p.GoFiles[i]
			isOwnExit := slices.ContainsFunc(ownExits, func(place string) bool { return strings.HasPrefix(name, workerd+place) })
			for _, field := range findSetFields(file, info, isOwnExit) {
				if strings.HasSuffix(path, "/verdict") {
					inVerdict++
				} else {
					t.Errorf("%v sets an outcome's %s: record a fact for package verdict instead", files.Position(field.Pos()), field.Name)
				}
			}
		}
	}
	if inVerdict == 0 {
		t.Error("the search finds nothing, even in package verdict")
	}
}

// listPackages returns the worker's packages and all that they import, by their paths.
func listPackages(t *testing.T) map[string]listedPackage {
	out, err := exec.Command("go", "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", workerd+"/...").Output()
	testenv.Must(t, err)
	packages := map[string]listedPackage{}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p listedPackage
		testenv.Must(t, list.Decode(&p))
		packages[p.ImportPath] = p
	}
	return packages
}

// findSetFields returns the places where a file sets an outcome's kind, its command's state or its machine's fault.
func findSetFields(file *ast.File, info *types.Info, mayMakeOutcomes bool) (fields []*ast.Ident) {
	add := func(value ast.Expr, field *ast.Ident) {
		isOutcome := strings.HasSuffix(info.TypeOf(value).String(), "/proto/pb.Outcome")
		if isOutcome && slices.Contains([]string{"Kind", "Command", "MachineFault"}, field.Name) {
			fields = append(fields, field)
		}
	}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				if s, ok := target.(*ast.SelectorExpr); ok && info.TypeOf(s.X) != nil {
					add(s.X, s.Sel)
				}
			}
		case *ast.CompositeLit:
			for _, element := range n.Elts {
				pair, ok := element.(*ast.KeyValueExpr)
				if !ok {
					continue
				}
				if key, ok := pair.Key.(*ast.Ident); ok && (key.Name != "Kind" || !mayMakeOutcomes) {
					add(n, key)
				}
			}
		}
	}
	return fields
}
