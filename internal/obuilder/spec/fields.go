package spec

import (
	"slices"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
)

// fields are the named parts of an operation, written as (NAME VALUE...).
type fields map[string]sexp.Node

// fieldsOf indexes items by name. Names must be known and unique.
func fieldsOf(items []sexp.Node, of string, known ...string) (fields, error) {
	f := fields{}
	for _, item := range items {
		word := headAtom(item)
		switch {
		case word == "":
			return nil, sexp.Errorf(item.Start, "found %s instead of a field of %s: fields are lists that begin with %s",
				describeNode(item), of, orList(known))
		case !slices.Contains(known, word):
			return nil, sexp.Errorf(item.Start, "%s has no field %s%s", of, sexp.Quote(word), suggestWord(word, known))
		}
		if _, twice := f[word]; twice {
			return nil, sexp.Errorf(item.Start, "%s has the field %s twice: keep one", of, word)
		}
		f[word] = item
	}
	return f, nil
}

// requiredField returns the argument of a field that must exist.
func (f fields) requiredField(n sexp.Node, name, form string) (string, error) {
	field, ok := f[name]
	if !ok {
		return "", sexp.Errorf(n.Start, "the field (%s ...) is missing: write %s", name, form)
	}
	return decodeSingleArgument(field, form)
}

func orList(words []string) string {
	text := words[0]
	for i, w := range words[1:] {
		if i == len(words)-2 {
			text += " or " + w
		} else {
			text += ", " + w
		}
	}
	return text
}
