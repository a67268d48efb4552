// Package ui prints answers as text that fits 80 columns, or as JSON.
package ui

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/text/term"
)

// Printer prints an answer.
type Printer interface {
	// Print prints an answer. JSON printers print m; the text printer ignores m and calls text.
	Print(m proto.Message, text func(*Table)) error
}

// Text prints tables. Ages are relative to Now.
type Text struct {
	W     io.Writer
	Now   time.Time
	Whole bool // do not shorten columns, because the output is not a terminal
	Width int  // the terminal's width; 0 means 80
}

// Print implements Printer.
func (t Text) Print(_ proto.Message, text func(*Table)) error {
	table := &Table{w: tabwriter.NewWriter(t.W, 0, 4, 2, ' ', 0), now: t.Now, whole: t.Whole}
	if !t.Whole {
		table.width = cmp.Or(t.Width, 80)
	}
	text(table)
	return table.w.Flush()
}

// JSON prints the message itself.
type JSON struct{ W io.Writer }

// Print implements Printer.
func (j JSON) Print(m proto.Message, _ func(*Table)) error {
	raw, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return fmt.Errorf("render answer: %w", err)
	}
	var tidy any // decode and re-encode, because protojson varies its spacing on purpose
	if err := json.Unmarshal(raw, &tidy); err != nil {
		return fmt.Errorf("render answer: %w", err)
	}
	var document bytes.Buffer
	enc := json.NewEncoder(&document)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	if err := enc.Encode(tidy); err != nil {
		return fmt.Errorf("render answer: %w", err)
	}
	_, err = j.W.Write(escapeRunnerCommandsInJSON(document.Bytes()))
	return err
}

// Table collects aligned rows.
type Table struct {
	w     *tabwriter.Writer
	now   time.Time
	whole bool
	width int // 0: no limit
}

// Width returns the width of the terminal, or 0 if the output is not one.
func (t *Table) Width() int { return t.width }

// Row adds one line of cells.
func (t *Table) Row(cells ...any) {
	parts := make([]string, len(cells))
	for i, c := range cells {
		parts[i] = fmt.Sprint(c)
	}
	t.Line("%s", strings.TrimRight(strings.Join(parts, "\t"), "\t "))
}

// Line adds a line outside the table.
func (t *Table) Line(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if !t.whole {
		line = term.KeepOrder(line)
	}
	fmt.Fprintln(t.w, EscapeRunnerCommands(line))
}

// Ago is the time since a moment in milliseconds, or "-".
func (t *Table) Ago(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return Short(t.now.Sub(time.UnixMilli(ms)))
}

// Short renders a duration in two units at most: 3.2s, 4m10s, 2h05m, 3d04h.
func Short(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// Between is the time from one moment to another, both in milliseconds; a
// missing end means now.
func (t *Table) Between(from, to int64) string {
	if from == 0 {
		return "-"
	}
	if to == 0 {
		to = t.now.UnixMilli()
	}
	return Short(time.Duration(to-from) * time.Millisecond)
}

// Clip shortens text if the output is a terminal, and always removes control characters.
func (t *Table) Clip(text string, n int) string {
	if t.whole {
		return Clean(text)
	}
	return Clip(text, n)
}

// Clip shortens text to n columns and cleans it.
func Clip(text string, n int) string { return term.Clip(text, n) }

// Clean makes text safe to print on a terminal; see term.Clean.
func Clean(text string) string { return term.Clean(text) }
