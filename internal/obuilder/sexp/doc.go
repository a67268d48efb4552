// Package sexp reads and writes S-expressions in the format of OCaml's sexplib, which
// OBuilder's specs use.
//
// Each node and error has its position in the text, and errors say what to write instead. The
// work is limited for any input. Comments are returned beside the tree, so that a formatter can
// keep them. The package does not interpret lists.
package sexp

import "fmt"

// Limits of Read, far above any spec that people write.
const (
	MaxBytes = 1 << 20
	MaxDepth = 100
)

// Pos is a position in the text. Lines and columns count from 1; columns count characters.
type Pos struct{ Line, Column int }

// Before reports whether p comes before q.
func (p Pos) Before(q Pos) bool {
	return p.Line < q.Line || (p.Line == q.Line && p.Column < q.Column)
}

// Node is an atom or a list.
type Node struct {
	List  bool
	Atom  string // if it is not a list
	Items []Node // if it is a list
	Start Pos
	End   Pos // position of its last character
}

// Comment is a comment as it was written, including its delimiters.
type Comment struct {
	Text  string
	Start Pos
	Line  bool // a ";" comment, which extends to the end of its line
}

// Error is an error at a position of the text.
type Error struct {
	Pos  Pos
	Text string
}

func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Pos.Line, e.Pos.Column, e.Text)
}

// Errorf returns an error at a position.
func Errorf(at Pos, format string, args ...any) *Error {
	return &Error{Pos: at, Text: fmt.Sprintf(format, args...)}
}
