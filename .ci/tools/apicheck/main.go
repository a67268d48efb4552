// Command apicheck fails if weir's stable Go API has changed incompatibly. Its arguments are the source
// of a release, and today's source. The table in today's docs/go-client.md names the stable API.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

const module = "github.com/weirbuild/weir"

// allowedChanges matches a new call of a gRPC service. Add the removals that the changelog announces, until the next
// release becomes the base.
var allowedChanges = regexp.MustCompile(`^proto/pb\.\w+(Client|Server)\.\w+: added$`)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apicheck RELEASED-SOURCE SOURCE")
	}
	if err := checkAPI(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func checkAPI(releasedDir, currentDir string) error {
	shown, err := readTable(filepath.Join(currentDir, "docs", "go-client.md"))
	if err != nil {
		return err
	}
	released, err := loadPackages(releasedDir, shown)
	if err != nil {
		return err
	}
	current, err := loadPackages(currentDir, shown)
	if err != nil {
		return err
	}
	stable := stableNames{}
	for path, names := range shown {
		for _, name := range names {
			objects := findObjects(released, path, name)
			if len(objects) == 0 && len(findObjects(current, path, name)) == 0 {
				return fmt.Errorf("docs/go-client.md names %s, which %s does not have", name, path)
			}
			for _, object := range objects {
				stable.addObject(object)
			}
		}
	}
	var problems []string
	for _, change := range apidiff.ModuleChanges(released, current).Changes {
		// A message begins with a name such as ./proto/client.(*Client).Submit.
		message := strings.NewReplacer("./", "", "(", "", ")", "", "*", "").Replace(change.Message)
		if !change.Compatible && stable[changedName.FindString(message)] && !allowedChanges.MatchString(message) {
			problems = append(problems, change.Message)
		}
	}
	if len(problems) > 0 {
		slices.Sort(problems)
		return errors.New("these changes break programs that were written against the release:\n" + strings.Join(problems, "\n"))
	}
	return nil
}

var (
	changedName = regexp.MustCompile(`^[\w/]+\.\w+`)
	tableRow    = regexp.MustCompile("(?m)^\\| `(proto/\\w+)` \\|(.*)$")
	tableName   = regexp.MustCompile("`[\\w.]+`|" + allConstants)
)

const allConstants = "all constants"

// readTable returns the names in the manual's table, by the paths of their packages.
func readTable(file string) (map[string][]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	shown := map[string][]string{}
	for _, row := range tableRow.FindAllStringSubmatch(string(text), -1) {
		path := module + "/" + row[1]
		for _, name := range tableName.FindAllString(row[2], -1) {
			shown[path] = append(shown[path], strings.Trim(name, "`"))
		}
	}
	if len(shown) == 0 {
		return nil, fmt.Errorf("%s has no table of stable names", file)
	}
	return shown, nil
}

func loadPackages(dir string, shown map[string][]string) (*apidiff.Module, error) {
	var paths []string
	for path := range shown {
		paths = append(paths, path)
	}
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports}, paths...)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 {
		return nil, fmt.Errorf("the stable packages in %s do not compile", dir)
	}
	m := &apidiff.Module{Path: module}
	for _, p := range loaded {
		m.Packages = append(m.Packages, p.Types)
	}
	return m, nil
}

// findObjects returns what a name in the table stands for: a declaration, a method, all constants, or
// what is generated for a gRPC service.
func findObjects(m *apidiff.Module, path, name string) (found []types.Object) {
	p := m.Packages[slices.IndexFunc(m.Packages, func(p *types.Package) bool { return p.Path() == path })]
	scope := p.Scope()
	if receiver, method, isMethod := strings.Cut(name, "."); isMethod && scope.Lookup(receiver) != nil {
		if object, _, _ := types.LookupFieldOrMethod(scope.Lookup(receiver).Type(), true, p, method); object != nil {
			return []types.Object{scope.Lookup(receiver), object}
		}
	}
	isService := scope.Lookup(name+"_ServiceDesc") != nil
	generated := regexp.MustCompile(`^(New|Register|Unimplemented|Unsafe)?` + name + `(Client|Server|_\w+)$`)
	for _, other := range scope.Names() {
		object := scope.Lookup(other)
		_, isConstant := object.(*types.Const)
		if other == name || (name == allConstants && isConstant) || (isService && generated.MatchString(other)) {
			found = append(found, object)
		}
	}
	return found
}

// stableNames has the stable declarations, such as proto/client.Client. A type stands for its fields and methods too.
type stableNames map[string]bool

// addObject adds a declaration, and the types that it takes and returns.
func (s stableNames) addObject(object types.Object) {
	if object.Pkg() == nil || !strings.HasPrefix(object.Pkg().Path(), module+"/") {
		return
	}
	if object.Parent() == object.Pkg().Scope() {
		name := strings.TrimPrefix(object.Pkg().Path(), module+"/") + "." + object.Name()
		if s[name] {
			return
		}
		s[name] = true
	}
	if _, isType := object.(*types.TypeName); !isType {
		s.addTypesIn(object.Type())
		return
	}
	s.addTypesIn(object.Type().Underlying())
	s.addValuesOf(object)
}

// addValuesOf adds the constants of a type. If the type is the interface of a protobuf oneof, it adds the choices.
func (s stableNames) addValuesOf(named types.Object) {
	choices, isInterface := named.Type().Underlying().(*types.Interface)
	isOneof := isInterface && !named.Exported()
	scope := named.Pkg().Scope()
	for _, name := range scope.Names() {
		switch other := scope.Lookup(name).(type) {
		case *types.Const:
			if other.Type() == named.Type() {
				s.addObject(other)
			}
		case *types.TypeName:
			if isOneof && types.Implements(types.NewPointer(other.Type()), choices) {
				s.addObject(other)
			}
		}
	}
}

// addTypesIn adds the named types that t is made of.
func (s stableNames) addTypesIn(t types.Type) {
	switch t := t.(type) {
	case *types.Alias:
		s.addObject(t.Obj())
		s.addTypesIn(t.Rhs())
	case *types.Named:
		s.addObject(t.Obj())
		for argument := range t.TypeArgs().Types() {
			s.addTypesIn(argument)
		}
	case *types.Map:
		s.addTypesIn(t.Key())
		s.addTypesIn(t.Elem())
	case interface{ Elem() types.Type }:
		s.addTypesIn(t.Elem())
	case *types.Signature:
		s.addTypesIn(t.Params())
		s.addTypesIn(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			s.addTypesIn(v.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() {
				s.addTypesIn(field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			s.addTypesIn(method.Type())
		}
	}
}
