package cmdenv

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/textfile"
)

// LinePrinter returns a function that prints one message in the format of -o: as text formatted by
// line, or as one line of JSON.
func LinePrinter[M proto.Message](e *Env, line func(M) string) (func(M) error, error) {
	switch e.Output {
	case "", "text":
		width := TerminalWidth(e.Stdout)
		return func(m M) error {
			text := line(m)
			if width > 0 && utf8.RuneCountInString(text) > width {
				text = strings.Join(ui.Wrap(text, max(width-4, 20)), "\n    ")
			}
			_, err := fmt.Fprintln(e.Stdout, text)
			return err
		}, nil
	case "json":
		return func(m M) error {
			raw, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
			if err != nil {
				return fmt.Errorf("render answer: %w", err)
			}
			var tidy bytes.Buffer // protojson varies its spaces on purpose
			if err := json.Compact(&tidy, raw); err != nil {
				return fmt.Errorf("render answer: %w", err)
			}
			_, err = fmt.Fprintf(e.Stdout, "%s\n", &tidy)
			return err
		}, nil
	case "json=v2":
		return func(m M) error { return ui.Document{W: e.Stdout, Line: true}.Print(m, nil) }, nil
	}
	return nil, e.unknownOutput()
}

// WithInput calls f with the named file, or with standard input if name is "-".
func (e *Env) WithInput(name string, f func(io.Reader) error) error {
	if name == "-" {
		return f(textfile.NewReader(e.Stdin))
	}
	file, err := os.Open(name)
	if err != nil {
		return UsageError("%w", err)
	}
	defer file.Close()
	if err := f(textfile.NewReader(file)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
