package main

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const modulePath = "github.com/weirbuild/weir"

// runReleaseTests runs and reports the marked tests of the module in the current directory.
func (r *report) runReleaseTests(goTest []string) error {
	tests, err := findReleaseTests(os.DirFS("."))
	if err != nil {
		return err
	}
	if len(goTest) == 0 || len(tests) == 0 {
		return errors.New("-run-release needs a command, and tests that call testenv.ReleaseOnly")
	}
	return r.runTests(tests, goTest)
}

// runTests runs and reports tests, by package, and fails if one of them does not run. go test takes one
// pattern for all packages, so a test also runs if a chosen test in another package has its name.
func (r *report) runTests(tests map[string][]string, goTest []string) error {
	names := slices.Concat(slices.Collect(maps.Values(tests))...)
	selection := []string{"-run", "^(" + strings.Join(names, "|") + ")$"}
	cmd := exec.Command(goTest[0], slices.Concat(goTest[1:], selection, slices.Sorted(maps.Keys(tests)))...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = r.readEvents(events)
	_ = events.Close() // in case the output was not read to its end
	return cmp.Or(err, cmd.Wait(), r.ran.checkHasRun(tests))
}

// findReleaseTests returns the tests that call testenv.ReleaseOnly, by package.
func findReleaseTests(module fs.FS) (map[string][]string, error) {
	tests := map[string][]string{}
	err := fs.WalkDir(module, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		marked, err := findMarkedFunctions(module, name)
		for _, function := range marked {
			if !strings.HasPrefix(function, "Test") {
				return fmt.Errorf("%s: %s calls ReleaseOnly, and would never run: move the call into the test", name, function)
			}
			pkg := path.Join(modulePath, path.Dir(name))
			tests[pkg] = append(tests[pkg], function)
		}
		return err
	})
	return tests, err
}

func findMarkedFunctions(module fs.FS, name string) (marked []string, err error) {
	text, err := fs.ReadFile(module, name)
	if err != nil || !strings.Contains(string(text), ".ReleaseOnly(") {
		return nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
	if err != nil {
		return nil, err
	}
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok && callsReleaseOnly(function) {
			marked = append(marked, function.Name.Name)
		}
	}
	return marked, nil
}

func callsReleaseOnly(function *ast.FuncDecl) bool {
	for node := range ast.Preorder(function) {
		if selector, ok := node.(*ast.SelectorExpr); ok && selector.Sel.Name == "ReleaseOnly" {
			return true
		}
	}
	return false
}
