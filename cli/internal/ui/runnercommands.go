package ui

import (
	"bytes"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// A CI system's runner executes the commands that it finds in a step's output. Whoever can name a file, as in a pull
// request, could so hide a log's lines, or forge an error or an output. GitHub and Gitea take ::name:: at the start of a
// line, also after an indent. They take ##[name] anywhere in a line, as Azure and TeamCity take ##word[name].
var (
	leadingCommand = lazyregexp.New(`(?m)^([\s\pZ]*:):([A-Za-z].*::)`)
	inlineCommand  = lazyregexp.New(`##([A-Za-z]*\[)`)
)

// EscapeRunnerCommands escapes one character of whatever a CI system would take for a command. Use it for weir's own
// output, after any wrapping.
func EscapeRunnerCommands(text string) string {
	if strings.Contains(text, "::") {
		text = leadingCommand.ReplaceAllString(text, `${1}\x3a${2}`)
	}
	if strings.Contains(text, "##") {
		text = inlineCommand.ReplaceAllString(text, `#\x23${1}`)
	}
	return text
}

// escapeRunnerCommandsInJSON is EscapeRunnerCommands for a JSON document, whose values it does not change.
func escapeRunnerCommandsInJSON(document []byte) []byte {
	if !bytes.Contains(document, []byte("##")) {
		return document
	}
	return inlineCommand.ReplaceAll(document, []byte(`#\u0023${1}`))
}
