package spec

import (
	"strings"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
)

// Parse parses a spec. Its errors are of type *sexp.Error.
func Parse(text string) (*Spec, error) {
	s, _, err := parseWithComments(text)
	return s, err
}

func parseWithComments(text string) (*Spec, []sexp.Comment, error) {
	node, comments, err := sexp.Read(text)
	if err != nil {
		return nil, nil, err
	}
	s, err := decodeSpec(node, nil)
	return s, comments, err
}

const specForm = "a spec is ((build NAME SPEC)... (from IMAGE) OPERATION...)"

// decodeSpec decodes a spec. scope lists the names of the builds that the spec may copy from.
func decodeSpec(n sexp.Node, scope []string) (*Spec, error) {
	if !n.List {
		return nil, sexp.Errorf(n.Start, "found %s instead of a spec: %s", sexp.Quote(n.Atom), specForm)
	}
	s := &Spec{end: n.End}
	rest := n.Items
	for ; len(rest) > 0 && headAtom(rest[0]) == "build"; rest = rest[1:] {
		b, err := decodeBuild(rest[0], scope)
		if err != nil {
			return nil, err
		}
		s.Builds = append(s.Builds, b)
		scope = append(scope[:len(scope):len(scope)], b.Name)
	}
	if len(rest) == 0 || headAtom(rest[0]) != "from" {
		return nil, missingBase(n, rest)
	}
	var err error
	if s.From, err = decodeFrom(rest[0]); err != nil {
		return nil, err
	}
	s.from = spanOf(rest[0])
	for _, item := range rest[1:] {
		op, err := decodeOp(item, scope)
		if err != nil {
			return nil, err
		}
		s.Steps = append(s.Steps, Step{op, spanOf(item)})
	}
	return s, nil
}

// headAtom returns the first atom of a list, or "".
func headAtom(n sexp.Node) string {
	if n.List && len(n.Items) > 0 && !n.Items[0].List {
		return n.Items[0].Atom
	}
	return ""
}

// missingBase returns the error for a spec without (from IMAGE) after the nested builds.
func missingBase(n sexp.Node, rest []sexp.Node) error {
	switch {
	case len(n.Items) > 0 && !n.Items[0].List:
		return sexp.Errorf(n.Start,
			"this is a single operation: "+
				"put it in another pair of parentheses after (from IMAGE), as in ((from IMAGE) (run (shell COMMAND)))")
	case len(rest) == 0:
		return sexp.Errorf(n.End, "the base is missing: add (from IMAGE) as the first item, after nested builds")
	}
	for _, item := range rest {
		if headAtom(item) == "from" {
			return sexp.Errorf(rest[0].Start, "%s comes before the base: move (from IMAGE) in front of it", describeNode(rest[0]))
		}
	}
	return sexp.Errorf(rest[0].Start, "the base is missing: add (from IMAGE) before %s", describeNode(rest[0]))
}

// describeNode names an item in a message.
func describeNode(n sexp.Node) string {
	if word := headAtom(n); word != "" {
		return "(" + sexp.Quote(word) + " ...)"
	}
	if n.List {
		return "this list"
	}
	return sexp.Quote(n.Atom)
}

func decodeBuild(n sexp.Node, scope []string) (Build, error) {
	if len(n.Items) != 3 {
		return Build{}, sexp.Errorf(n.Start, "a nested build is (build NAME SPEC)")
	}
	name, err := decodeAtom(n.Items[1], "the name of a build")
	if err == nil && name == "" {
		err = sexp.Errorf(n.Items[1].Start, "the name of a build is empty")
	}
	if err != nil {
		return Build{}, err
	}
	s, err := decodeSpec(n.Items[2], scope)
	return Build{Name: name, Spec: s, at: spanOf(n)}, err
}

func decodeFrom(n sexp.Node) (string, error) {
	image, err := decodeSingleArgument(n, "(from IMAGE)")
	if err == nil && (image == "" || strings.ContainsAny(image, " \t\n\r")) {
		err = sexp.Errorf(n.Items[1].Start, "%s is not an image reference: write (from IMAGE), as in (from debian:bookworm)", sexp.Quote(image))
	}
	return image, err
}

var operations = []string{"comment", "workdir", "shell", "env", "user", "run", "copy"}

func decodeOp(n sexp.Node, scope []string) (Op, error) {
	switch headAtom(n) {
	case "comment":
		text, err := decodeSingleArgument(n, "(comment TEXT)")
		return Comment{text}, err
	case "workdir":
		return decodeWorkdir(n)
	case "shell":
		return decodeShell(n)
	case "env":
		return decodeEnv(n)
	case "user":
		return decodeUser(n)
	case "run":
		return decodeRun(n)
	case "copy":
		return decodeCopy(n, scope)
	case "build":
		return nil, sexp.Errorf(n.Start, "a nested build must come before (from IMAGE): move it there")
	case "from":
		return nil, sexp.Errorf(n.Start,
			"a spec has one base: this (from ...) is its second; for another image use a nested build, (build NAME SPEC)")
	case "":
		return nil, sexp.Errorf(n.Start, "found %s instead of an operation: write one like (run (shell COMMAND))", describeNode(n))
	}
	return nil, sexp.Errorf(n.Start, "unknown operation %s%s", sexp.Quote(headAtom(n)), suggestWord(headAtom(n), operations))
}

// suggestWord returns the end of an error message about an unknown word: the most similar known
// word, or else the list of all known words.
func suggestWord(word string, known []string) string {
	if near, ok := nearestWord(word, known); ok {
		return ": did you mean " + sexp.Quote(near) + "?"
	}
	return ": use one of " + strings.Join(known, ", ")
}
