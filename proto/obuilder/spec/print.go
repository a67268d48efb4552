package spec

import (
	"strings"
	"unicode/utf8"

	"github.com/weirbuild/weir/proto/obuilder/sexp"
)

// maxWidth is the longest line for a copy. Longer ones are broken.
const maxWidth = 80

// String returns the spec in canonical form. It has no comments but those that are operations.
func (s *Spec) String() string { return print(s, nil) }

// Format returns a spec in canonical form. Each comment stays near the same item.
func Format(text string) (string, error) {
	s, comments, err := parse(text)
	if err != nil {
		return "", err
	}
	return print(s, comments), nil
}

func print(s *Spec, comments []sexp.Comment) string {
	p := &printer{comments: comments, fresh: true}
	p.before(s.firstEnd())
	p.line()
	p.spec(s, s.end)
	p.newline()
	p.write(")")
	p.rest()
	p.newline()
	return p.out.String()
}

// firstEnd returns the end of the first (from IMAGE).
func (s *Spec) firstEnd() sexp.Pos {
	if len(s.Builds) > 0 {
		return s.Builds[0].Spec.firstEnd()
	}
	return s.from.end
}

// printer writes items, and the comments around them.
type printer struct {
	out      strings.Builder
	column   int            // characters on this line
	fresh    bool           // this line has no item yet
	open     bool           // this line ends with a line comment
	indent   int            // of the current list
	limit    sexp.Pos       // end of the current list in the original text
	comments []sexp.Comment // not yet written
}

func (p *printer) write(text string) {
	p.out.WriteString(text)
	if i := strings.LastIndexByte(text, '\n'); i >= 0 {
		text, p.column = text[i+1:], 0
	}
	p.column += utf8.RuneCountInString(text)
	p.fresh, p.open = false, false
}

func (p *printer) newline() {
	p.out.WriteByte('\n')
	p.column, p.fresh, p.open = 0, true, false
}

// line begins a new line, unless the current one is empty.
func (p *printer) line() {
	if !p.fresh {
		p.newline()
	}
	p.write(strings.Repeat(" ", max(0, p.indent-p.column)))
}

// spec writes a list with its closing parenthesis, and the comments up to limit.
func (p *printer) spec(s *Spec, limit sexp.Pos) {
	indent, outer := p.indent, p.limit
	p.write("(")
	p.indent, p.limit, p.fresh = p.column, limit, true
	for _, b := range s.Builds {
		p.before(b.Spec.firstEnd())
		p.line()
		p.build(b)
		p.behind(b.at.end)
	}
	p.item(list("from", s.From), s.from)
	for _, step := range s.Steps {
		p.item(step.node(), step.at)
	}
	p.before(limit)
	p.indent, p.limit = indent, outer
}

func (p *printer) build(b Build) {
	outer := p.indent
	p.write("(build ")
	p.indent = p.column
	p.atom(b.Name)
	p.newline()
	p.line()
	p.spec(b.Spec, b.at.end)
	if p.open {
		p.newline()
		p.write(strings.Repeat(" ", p.indent))
	}
	p.write("))")
	p.indent = outer
}

func (p *printer) item(n sexp.Node, at span) {
	p.before(at.end)
	p.line()
	p.node(n, 1)
	p.behind(at.end)
}

// node writes a list. Each field of a run has its own line, and so do those of a copy that is
// too long.
func (p *printer) node(n sexp.Node, level int) {
	if !n.List {
		p.atom(n.Atom)
		return
	}
	word := name(n)
	apart := level == 1 && (word == "run" || word == "copy" && p.column+utf8.RuneCountInString(oneLine(n)) > maxWidth)
	p.write("(")
	start := p.column
	for i, item := range n.Items {
		switch {
		case i == 1 && apart:
			p.write(" ")
			start = p.column
		case i > 1 && apart:
			p.newline()
			p.write(strings.Repeat(" ", start))
		case i > 0:
			p.write(" ")
		}
		p.node(item, level+1)
	}
	p.write(")")
}

// atom writes text like OBuilder: each line of a long command has its own line, which begins
// with the line break before it. This keeps the blanks after a line break.
func (p *printer) atom(text string) {
	if i := strings.IndexByte(text, '\n'); i < 0 || i == len(text)-1 {
		p.write(sexp.Quote(text))
		return
	}
	margin := "\\\n" + strings.Repeat(" ", p.column) + `\n`
	p.write(` "`)
	for i, line := range strings.Split(text, "\n") {
		if i > 0 {
			p.write(margin)
		}
		p.write(inner(line))
	}
	p.write(`"`)
}

// inner returns a line as it is written between double quotes.
func inner(line string) string {
	quoted := sexp.Quote(line + " ") // the blank forces quotes
	return quoted[1 : len(quoted)-2]
}

// before writes the comments before a position, each on its own line.
func (p *printer) before(at sexp.Pos) {
	for len(p.comments) > 0 && p.comments[0].Start.Before(at) {
		p.line()
		p.comment()
	}
}

// behind writes comments that follow the last item on its line.
func (p *printer) behind(end sexp.Pos) {
	for len(p.comments) > 0 {
		c := p.comments[0]
		if c.Start.Line != end.Line || !c.Start.Before(p.limit) || strings.Contains(c.Text, "\n") {
			return
		}
		p.write(" ")
		p.comment()
	}
}

// rest writes the comments after the spec.
func (p *printer) rest() {
	for len(p.comments) > 0 {
		p.newline()
		p.comment()
	}
}

func (p *printer) comment() {
	c := p.comments[0]
	p.comments = p.comments[1:]
	if !c.Line {
		p.write(c.Text)
		return
	}
	p.write(strings.TrimRight(c.Text, " \t\f"))
	p.open = true
}
