package dirsync

import (
	"bytes"
	"path"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/tree"
)

// converter converts line ends and $Id$ in the files of one repository, as git add does. See
// gitattributes(5).
type converter struct {
	files  []tree.File
	read   readFunc
	prefix string // path prefix of the names in the repository's working tree

	convertsAll bool                       // core.autocrlf
	lines       map[string][]attributeLine // parsed attributes files, by file name
	macros      map[string][]string
}

type attributeLine struct {
	pattern  *tree.IgnoreRules
	settings []string // such as "text", "-text" and "eol=crlf"
}

func newConverter(files []tree.File, prefix string, read readFunc) *converter {
	config, _ := read(prefix + ".git/config") // without the config, git converts only by attributes
	return &converter{
		files: files, read: read, prefix: prefix, convertsAll: bytes.Contains(config, []byte("autocrlf = input")),
		lines: map[string][]attributeLine{}, macros: map[string][]string{"binary": {"-text"}},
	}
}

var expandedID = lazyregexp.New(`\$Id:[^$\n]*\$`)

// convertFile returns a file's content as git would store it. ok is false if git stores it as it is, or if it cannot be read.
func (c *converter) convertFile(name string) (content []byte, ok bool) {
	values := c.findAttributes(name)
	text := values["text"]
	if text == "" {
		text = values["crlf"]
	}
	isImpliedText := text == "" && values["eol"] != ""
	isText := text == "true" || text == "input" || isImpliedText
	mayBeText := text == "auto" || (text == "" && c.convertsAll)
	hasID := values["ident"] == "true"
	if !isText && !mayBeText && !hasID {
		return nil, false
	}
	content, err := c.read(name)
	withLF := bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
	if isText || (mayBeText && !bytes.ContainsAny(withLF, "\r\x00")) {
		content = withLF
	}
	if hasID {
		content = expandedID.ReplaceAll(content, []byte("$$Id$$"))
	}
	return content, err == nil
}

// findAttributes returns the values of a file's attributes. Those that are merely set or unset have "true" or "false".
func (c *converter) findAttributes(name string) map[string]string {
	values := map[string]string{}
	applyFile := func(file, prefix string) {
		for _, line := range c.readLines(file, prefix) {
			if line.pattern.IsExcluded(name, false) {
				c.applySettings(values, line.settings)
			}
		}
	}
	for end := len(c.prefix); end <= len(name)-len(path.Base(name)); end++ {
		if end == 0 || name[end-1] == '/' {
			applyFile(name[:end]+".gitattributes", name[:end])
		}
	}
	applyFile(c.prefix+".git/info/attributes", c.prefix)
	return values
}

func (c *converter) applySettings(values map[string]string, settings []string) {
	for _, setting := range settings {
		switch key, value, hasValue := strings.Cut(setting, "="); {
		case hasValue:
			values[key] = value
		case key[0] == '-':
			values[key[1:]] = "false"
		case key[0] == '!':
			delete(values, key[1:])
		default:
			values[key] = "true"
		}
	}
}

// readLines returns the lines of an attributes file for the names with a prefix, with their macros expanded.
func (c *converter) readLines(file, prefix string) []attributeLine {
	lines, isKnown := c.lines[file]
	if f := tree.Find(c.files, file); isKnown || f == nil || f.Type != tree.Regular {
		return lines
	}
	text, _ := c.read(file) // if it cannot be read, git later compares the files' content itself
	for line := range strings.Lines(string(text)) {
		pattern, settings := splitAttributeLine(line)
		settings = c.expandMacros(settings)
		if macro, isMacro := strings.CutPrefix(pattern, "[attr]"); isMacro {
			c.macros[macro] = settings
		} else if pattern != "" && pattern[0] != '!' {
			lines = append(lines, attributeLine{tree.ParseIgnoreRules([]byte(pattern), prefix, nil), settings})
		}
	}
	c.lines[file] = lines
	return lines
}

// expandMacros expands the macros in settings. To keep the result short, it returns only the last
// setting of each attribute that affects conversion.
func (c *converter) expandMacros(settings []string) (expanded []string) {
	last := map[string]string{}
	for _, setting := range settings {
		for _, one := range append([]string{setting}, c.macros[setting]...) {
			key, _, _ := strings.Cut(strings.TrimLeft(one, "-!"), "=")
			last[key] = one
		}
	}
	for _, key := range []string{"text", "crlf", "eol", "ident"} {
		if last[key] != "" {
			expanded = append(expanded, last[key])
		}
	}
	return expanded
}

func splitAttributeLine(line string) (pattern string, settings []string) {
	line = strings.TrimSpace(line)
	if quoted, err := strconv.QuotedPrefix(line); err == nil && line[0] == '"' {
		pattern, _ = strconv.Unquote(quoted) // QuotedPrefix has just validated it
		return pattern, strings.Fields(line[len(quoted):])
	}
	if line == "" {
		return "", nil
	}
	fields := strings.Fields(line)
	return fields[0], fields[1:]
}
