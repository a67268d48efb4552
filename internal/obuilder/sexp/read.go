package sexp

import (
	"strings"
	"unicode/utf8"
)

// Read reads the text's only expression, and its comments in order.
func Read(text string) (Node, []Comment, error) {
	if len(text) > MaxBytes {
		return Node{}, nil, Errorf(Pos{1, 1}, "the text has %d bytes: the limit is %d", len(text), MaxBytes)
	}
	text, err := normalizeText(text)
	if err != nil {
		return Node{}, nil, err
	}
	r := &reader{text: text, pos: Pos{1, 1}}
	node, ok, err := r.readExpression(0)
	switch {
	case err != nil:
		return Node{}, nil, err
	case !ok && r.hasMore():
		return Node{}, nil, Errorf(r.pos, "this ) has no matching (")
	case !ok:
		return Node{}, nil, Errorf(r.pos, "the text is empty: a spec looks like ((from IMAGE) (run (shell COMMAND)))")
	}
	if err := r.skipBlanksAndComments(0); err != nil {
		return Node{}, nil, err
	}
	if r.hasMore() {
		return Node{}, nil, Errorf(r.pos,
			"the expression that began at line %d ended before this: put everything in one list, or check the parentheses",
			node.Start.Line)
	}
	return node, r.comments, nil
}

// normalizeText refuses UTF-16, and removes a byte order mark and carriage returns at the ends of
// lines. The carriage returns would otherwise become part of multi-line commands.
func normalizeText(text string) (string, error) {
	for _, begin := range []string{"\xff\xfe", "\xfe\xff", "(\x00", "\x00("} {
		if strings.HasPrefix(text, begin) {
			return "", Errorf(Pos{1, 1}, "the text is in UTF-16: save it as UTF-8")
		}
	}
	return strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n"), nil
}

// reader reads a text from start to end.
type reader struct {
	text         string
	off          int
	pos          Pos // position of text[off]
	last         Pos // position of the character before
	comments     []Comment
	commentDepth int // nesting depth of commented-out expressions
}

func (r *reader) hasMore() bool { return r.off < len(r.text) }

// peek returns the n-th byte after the current one, or 0 at the end of the text.
func (r *reader) peek(n int) byte {
	if r.off+n < len(r.text) {
		return r.text[r.off+n]
	}
	return 0
}

// readByte consumes and returns one byte. Only the first byte of a character changes the column.
func (r *reader) readByte() byte {
	c := r.text[r.off]
	r.off++
	if utf8.RuneStart(c) {
		r.last = r.pos
	}
	switch {
	case c == '\n':
		r.pos = Pos{r.pos.Line + 1, 1}
	case utf8.RuneStart(c):
		r.pos.Column++
	}
	return c
}

// readExpression reads one expression. It returns false at the end of the text and before a closing
// parenthesis.
func (r *reader) readExpression(depth int) (Node, bool, error) {
	if err := r.skipBlanksAndComments(depth); err != nil || !r.hasMore() {
		return Node{}, false, err
	}
	switch r.peek(0) {
	case ')':
		return Node{}, false, nil
	case '(':
		return r.readList(depth)
	case '"':
		start := r.pos
		atom, err := r.readQuotedAtom()
		return Node{Atom: atom, Start: start, End: r.last}, err == nil, err
	}
	return r.readBareAtom()
}

func (r *reader) readList(depth int) (Node, bool, error) {
	node := Node{List: true, Start: r.pos}
	if depth >= MaxDepth {
		return Node{}, false, Errorf(r.pos, "lists are nested more than %d deep", MaxDepth)
	}
	r.readByte()
	for {
		item, ok, err := r.readExpression(depth + 1)
		switch {
		case err != nil:
			return Node{}, false, err
		case ok:
			node.Items = append(node.Items, item)
			continue
		case !r.hasMore():
			return Node{}, false, Errorf(node.Start, "this ( is never closed: add the missing )")
		}
		r.readByte()
		node.End = r.last
		return node, true, nil
	}
}

// skipBlanksAndComments advances past blanks and the three kinds of comment: ; to the end of the line, #| to |#,
// and #; with the expression after it. It adds each comment that is not inside another to r.comments.
func (r *reader) skipBlanksAndComments(depth int) error {
	for r.hasMore() {
		start := r.pos
		from := r.off
		c := r.peek(0)
		switch {
		case isBlank(c):
			r.readByte()
			continue
		case c == ';':
			for r.hasMore() && r.peek(0) != '\n' && r.peek(0) != '\r' {
				r.readByte()
			}
		case c == '#' && r.peek(1) == '|':
			if err := r.skipBlockComment(); err != nil {
				return err
			}
		case c == '#' && r.peek(1) == ';':
			if err := r.skipDatumComment(depth); err != nil {
				return err
			}
		case c == '|' && r.peek(1) == '#':
			return Errorf(start, "this |# has no matching #|")
		default:
			return nil
		}
		if r.commentDepth == 0 {
			r.comments = append(r.comments, Comment{Text: r.text[from:r.off], Start: start, Line: c == ';'})
		}
	}
	return nil
}

// skipBlockComment skips a block comment. Such comments nest, and may contain strings.
func (r *reader) skipBlockComment() error {
	start := r.pos
	level := 0
	for r.hasMore() {
		switch {
		case r.peek(0) == '#' && r.peek(1) == '|':
			level++
			r.readByte()
		case r.peek(0) == '|' && r.peek(1) == '#':
			level--
			r.readByte()
			if level == 0 {
				r.readByte()
				return nil
			}
		case r.peek(0) == '"':
			if _, err := r.readQuotedAtom(); err != nil {
				return err
			}
			continue
		}
		r.readByte() // an ordinary byte, or the second byte of #| or |#
	}
	return Errorf(start, "this comment is never closed: add the missing |#")
}

// skipDatumComment skips #; and the expression, or datum, that it comments out.
func (r *reader) skipDatumComment(depth int) error {
	start := r.pos
	if depth+r.commentDepth >= MaxDepth {
		return Errorf(start, "comments are nested more than %d deep", MaxDepth)
	}
	r.readByte()
	r.readByte()
	r.commentDepth++
	_, ok, err := r.readExpression(depth)
	r.commentDepth--
	if err == nil && !ok {
		err = Errorf(start, "this #; has no expression after it to comment out")
	}
	return err
}

// readBareAtom reads an atom without quotes.
func (r *reader) readBareAtom() (Node, bool, error) {
	start := r.pos
	from := r.off
	for r.hasMore() && !isBlank(r.peek(0)) && !isDelimiter(r.peek(0)) {
		pair := string([]byte{r.peek(0), r.peek(1)})
		if pair == "#|" || pair == "|#" {
			return Node{}, false, Errorf(r.pos, "%s within an atom: put the atom in double quotes", pair)
		}
		r.readByte()
	}
	return Node{Atom: r.text[from:r.off], Start: start, End: r.last}, true, nil
}

func isBlank(c byte) bool {
	return c == ' ' || c == '\t' || c == '\n' || c == '\r' || c == '\f'
}

func isDelimiter(c byte) bool { return c == '(' || c == ')' || c == '"' || c == ';' }
