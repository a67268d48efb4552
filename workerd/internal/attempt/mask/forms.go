package mask

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/weirbuild/weir/internal/text/textfile"
)

// listForms returns all texts that stand for the values, sorted. None is empty or listed twice.
func listForms(values [][]byte) (forms [][]byte) {
	for _, v := range values {
		forms = appendWithLines(forms, bytes.Clone(v))
		// Programs that read a file as text drop its byte order mark, and decode UTF-16.
		if text := textfile.String(v); text != string(v) {
			forms = appendWithLines(forms, []byte(text))
		}
	}
	for _, v := range forms {
		if bytes.Contains(v, []byte("'")) {
			forms = append(forms, bytes.ReplaceAll(v, []byte("'"), []byte(`'\''`))) // as bash -x quotes it
		}
	}
	for _, v := range forms {
		// The summary of a failure decodes the output of go test -json.
		quoted, _ := json.Marshal(string(v)) // it cannot fail for a string
		forms = append(forms, quoted[1:len(quoted)-1])
	}
	forms = slices.DeleteFunc(forms, func(v []byte) bool { return len(v) == 0 })
	slices.SortFunc(forms, bytes.Compare)
	return slices.CompactFunc(forms, bytes.Equal)
}

func appendWithLines(forms [][]byte, v []byte) [][]byte {
	// A file's final newline is seldom part of what is printed.
	whole := bytes.TrimRight(v, "\r\n")
	onTerminal := bytes.ReplaceAll(whole, []byte("\n"), []byte("\r\n"))
	forms = append(forms, whole, onTerminal)
	for line := range bytes.Lines(v) {
		line = bytes.TrimSpace(line)
		if len(line) >= MinLine {
			forms = append(forms, line)
		}
	}
	return forms
}
