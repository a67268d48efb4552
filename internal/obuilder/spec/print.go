package spec

import (
	"strings"
	"unicode/utf8"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
)

// maxWidth is the longest line for a copy operation. A longer copy is wrapped.
const maxWidth = 80

// String returns the spec in canonical form, without comments other than (comment ...) operations.
func (s *Spec) String() string { return printSpec(s, nil) }

// Format returns a spec in canonical form. Each comment stays near the same item.
func Format(text string) (string, error) {
	s, comments, err := parseWithComments(text)
	if err != nil {
		return "", err
	}
	return printSpec(s, comments), nil
}

func printSpec(s *Spec, comments []sexp.Comment) string {
	p := &printer{comments: comments, lineEmpty: true}
	p.writeCommentsBefore(s.firstEnd())
	p.startLine()
	p.writeSpec(s, s.end)
	p.endLine()
	p.write(")")
	p.writeRemainingComments()
	p.endLine()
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
// Items and comments know their positions in the original text. Before each item, the printer writes the
// comments that began before the item's end. A comment that followed an item on the same line stays there.
type printer struct {
	out           strings.Builder
	column        int            // characters on this line
	lineEmpty     bool           // this line has no item yet
	inLineComment bool           // this line ends with a line comment
	indent        int            // indentation of the current list
	limit         sexp.Pos       // end of the current list in the original text
	comments      []sexp.Comment // not yet written
}

func (p *printer) write(text string) {
	p.out.WriteString(text)
	if i := strings.LastIndexByte(text, '\n'); i >= 0 {
		text = text[i+1:]
		p.column = 0
	}
	p.column += utf8.RuneCountInString(text)
	p.lineEmpty = false
	p.inLineComment = false
}

func (p *printer) endLine() {
	p.out.WriteByte('\n')
	p.column = 0
	p.lineEmpty = true
	p.inLineComment = false
}

// startLine begins a new line, unless the current one is empty.
func (p *printer) startLine() {
	if !p.lineEmpty {
		p.endLine()
	}
	p.write(strings.Repeat(" ", max(0, p.indent-p.column)))
}

// writeSpec writes a spec's opening parenthesis, its items, and the comments up to limit. The caller writes
// the closing parenthesis.
func (p *printer) writeSpec(s *Spec, limit sexp.Pos) {
	indent := p.indent
	outer := p.limit
	p.write("(")
	p.indent = p.column
	p.limit = limit
	p.lineEmpty = true
	for _, b := range s.Builds {
		p.writeCommentsBefore(b.Spec.firstEnd())
		p.startLine()
		p.writeBuild(b)
		p.writeTrailingComments(b.at.end)
	}
	p.writeItem(atomList("from", s.From), s.from)
	for _, step := range s.Steps {
		p.writeItem(step.toNode(), step.at)
	}
	p.writeCommentsBefore(limit)
	p.indent = indent
	p.limit = outer
}

func (p *printer) writeBuild(b Build) {
	outer := p.indent
	p.write("(build ")
	p.indent = p.column
	p.writeAtom(b.Name)
	p.endLine()
	p.startLine()
	p.writeSpec(b.Spec, b.at.end)
	if p.inLineComment {
		p.endLine()
		p.write(strings.Repeat(" ", p.indent))
	}
	p.write("))")
	p.indent = outer
}

func (p *printer) writeItem(n sexp.Node, at span) {
	p.writeCommentsBefore(at.end)
	p.startLine()
	p.writeNode(n, 1)
	p.writeTrailingComments(at.end)
}

// writeNode writes an atom or a list. Each field of a run gets its own line, and so does each field of a
// copy that is too long.
func (p *printer) writeNode(n sexp.Node, level int) {
	if !n.List {
		p.writeAtom(n.Atom)
		return
	}
	word := headAtom(n)
	isOperation := level == 1
	isWideCopy := isOperation && word == "copy" && p.column+utf8.RuneCountInString(oneLine(n)) > maxWidth
	apart := (isOperation && word == "run") || isWideCopy
	p.write("(")
	start := p.column
	for i, item := range n.Items {
		switch {
		case i == 1 && apart:
			p.write(" ")
			start = p.column
		case i > 1 && apart:
			p.endLine()
			p.write(strings.Repeat(" ", start))
		case i > 0:
			p.write(" ")
		}
		p.writeNode(item, level+1)
	}
	p.write(")")
}

// writeAtom writes an atom as OBuilder does. Each line of a multi-line command goes on its own
// output line, which begins with the escape \n. This preserves the blanks after a line break.
func (p *printer) writeAtom(text string) {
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
		p.write(escapeLine(line))
	}
	p.write(`"`)
}

// escapeLine returns a line as it is written between double quotes.
func escapeLine(line string) string {
	quoted := sexp.Quote(line + " ") // the blank forces quotes
	return quoted[1 : len(quoted)-2]
}

// writeCommentsBefore writes the comments before a position, each on its own line.
func (p *printer) writeCommentsBefore(at sexp.Pos) {
	for len(p.comments) > 0 && p.comments[0].Start.Before(at) {
		p.startLine()
		p.writeNextComment()
	}
}

// writeTrailingComments writes comments that follow the last item on its line.
func (p *printer) writeTrailingComments(end sexp.Pos) {
	for len(p.comments) > 0 {
		c := p.comments[0]
		if c.Start.Line != end.Line || !c.Start.Before(p.limit) || strings.Contains(c.Text, "\n") {
			return
		}
		p.write(" ")
		p.writeNextComment()
	}
}

// writeRemainingComments writes the comments after the spec.
func (p *printer) writeRemainingComments() {
	for len(p.comments) > 0 {
		p.endLine()
		p.writeNextComment()
	}
}

func (p *printer) writeNextComment() {
	c := p.comments[0]
	p.comments = p.comments[1:]
	if !c.Line {
		p.write(c.Text)
		return
	}
	p.write(strings.TrimRight(c.Text, " \t\f"))
	p.inLineComment = true
}
