package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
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
	return r.runTests(tests, nil, goTest)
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
