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

// mayReplaceOutcomes are the functions that hold an outcome and make another, though they replace no command's success.
var mayReplaceOutcomes = map[string]string{
	"executor.BlameJob":        "it replaces nothing, if it gets the results of one call",
	"executor.runGuest":        "it passes the results of one call to BlameJob",
	"jobdir.endCommand":        "it passes the results of one call to BlameJob",
	"jobdir.RunPrepareScript":  "the outcome is that of prepare, and the command has not run",
	"command.runKeepingMounts": "the outcome is that of prepare, and the command has not run",
}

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
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
		checked, err := config.Check(path, files, syntax, info)
		testenv.Must(t, err)
		for i, file := range syntax {
			name := path + "/" + p.GoFiles[i]
			isOwnExit := slices.ContainsFunc(ownExits, func(place string) bool { return strings.HasPrefix(name, workerd+place) })
			for _, call := range findReplacements(file, checked, info) {
				t.Errorf("%v may replace a command's success: record a flaw for package verdict instead", files.Position(call.Pos()))
			}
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
		if isOutcome(info.TypeOf(value)) && slices.Contains([]string{"Kind", "Command", "MachineFault"}, field.Name) {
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

// findReplacements returns the calls that make a new outcome where a function holds one already.
func findReplacements(file *ast.File, p *types.Package, info *types.Info) (calls []*ast.CallExpr) {
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok || p.Name() == "verdict" || mayReplaceOutcomes[p.Name()+"."+function.Name.Name] != "" {
			continue
		}
		for node := range ast.Preorder(function) {
			if call, ok := node.(*ast.CallExpr); ok && makesOutcome(call, info) && holdsOutcome(p.Scope().Innermost(call.Pos()), call.Pos()) {
				calls = append(calls, call)
			}
		}
	}
	return calls
}

// makesOutcome reports whether a call returns another outcome than those that it gets. A function that takes an
// outcome or facts is checked by itself, except BlameJob. Package verdict and a stop may replace any outcome.
func makesOutcome(call *ast.CallExpr, info *types.Info) bool {
	result := info.TypeOf(call)
	if results, ok := result.(*types.Tuple); ok && results.Len() > 0 {
		result = results.At(0).Type()
	}
	name := call.Fun
	if selector, ok := name.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	id, _ := name.(*ast.Ident)
	function, ok := info.Uses[id].(*types.Func)
	if !ok || !isOutcome(result) || !strings.HasPrefix(function.Pkg().Path(), workerd) {
		return false
	}
	switch function.Pkg().Name() + "." + function.Name() {
	case "executor.BlameJob":
		return true
	case "executor.Ended":
		return false
	}
	takesOutcome := slices.ContainsFunc(call.Args, func(e ast.Expr) bool {
		return isOutcome(info.TypeOf(e)) || strings.HasSuffix(info.TypeOf(e).String(), "/verdict.Facts")
	})
	return !takesOutcome && function.Pkg().Name() != "verdict"
}

// holdsOutcome reports whether a variable with an outcome has been declared before a place in a scope.
func holdsOutcome(scope *types.Scope, at token.Pos) bool {
	for s := scope; s != nil; s = s.Parent() {
		for _, name := range s.Names() {
			_, found := scope.LookupParent(name, at)
			if variable, ok := found.(*types.Var); ok && variable.Kind() != types.ResultVar && isOutcome(variable.Type()) {
				return true
			}
		}
	}
	return false
}

func isOutcome(t types.Type) bool {
	return t != nil && strings.TrimPrefix(t.String(), "*") == "github.com/weirbuild/weir/proto/pb.Outcome"
}
