// Package term renders lines of a build log as a terminal shows them, with colours and with
// carriage returns that overwrite text.
//
// The text of a rendered line contains no control characters and no characters that reorder text. Invalid
// UTF-8 is replaced. Memory use per line is bounded. A Screen follows the sequences that move the cursor to
// another line.
package term
