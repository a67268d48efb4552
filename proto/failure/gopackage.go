package failure

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

var (
	goPackageFailed = re(`^FAIL\t(\S+)(\t[\d.]+s| \[\w+ failed\])?$`)
	// gotestsumTitle matches the title of a failure in gotestsum's summary: the package's directory, and the test, if any.
	gotestsumTitle = re(`^=== FAIL: (\S+) (\S*) .*\)$`)
	// goBoundary matches the last line before the output of a package or a test.
	goBoundary   = re(`^(ok  \t|\?   \t|FAIL\t|go: downloading |=== FAIL: | *--- (PASS|SKIP): )`)
	goEnding     = re(`^(FAIL|PASS|exit status \d+|coverage: .*)$`)
	majorVersion = re(`^v([2-9]|[1-9]\d+)$`)
)

// beginPackageFailure returns a candidate if the line says that a Go package failed. It is for a package
// in which no test has failed, such as one whose TestMain exits.
func (f *Finder) beginPackageFailure(line rawLine) *candidate {
	if !hasAnyPrefix(line.text, "FAIL\t") || !goPackageFailed.Match(line.text) {
		return nil
	}
	c := &candidate{anchor: line.number, proven: true, closed: true, lines: []Line{line.copyToLine()}}
	for i := f.count - 1; i >= max(f.count-maxLines+1, 0); i-- {
		before := f.recent[i%recentLines]
		if gotestsumTitle.Match(before.text) && line.text[len(line.text)-1] == ']' {
			return nil // gotestsum lists the compiler's errors later
		}
		if goBoundary.Match(before.text) {
			break
		}
		c.lines = append(c.lines, before.copyToLine())
		if c.anchor == line.number && !goEnding.Match(before.text) {
			c.anchor = before.number
			c.file, c.fileLine = findPlace(goMessage, string(before.text))
		}
	}
	if i := f.count - maxLines; i >= 0 && len(c.lines) == maxLines && !goBoundary.Match(f.recent[i%recentLines].text) {
		c.start = f.recent[i%recentLines].position // the package has printed more than fits
	}
	slices.Reverse(c.lines)
	c.isBare = c.anchor == line.number
	return c
}

// needsGoPackage reports whether the candidate may come from a Go test whose package the log has
// not named yet.
func (c *candidate) needsGoPackage() bool {
	if c == nil {
		return false
	}
	mayBeFromGoTest := c.rule == nil || c.rule.inGoTest
	return mayBeFromGoTest && c.goPackage == "" && c.goDir == ""
}

// noteGoPackage records the candidate's Go package if this line names it. go test names a package
// after running its tests.
func (c *candidate) noteGoPackage(text []byte) {
	if hasAnyPrefix(text, "FAIL\t") {
		if m := goPackageFailed.FindSubmatch(text); m != nil {
			c.goPackage = string(m[1])
		}
	} else if hasAnyPrefix(text, "=== FAIL: ") {
		if m := gotestsumTitle.FindSubmatch(text); m != nil && (c.goTest == nil || c.goTest.name == string(m[2])) {
			c.goDir = string(m[1])
		}
	}
}

// findGoFile returns the path of a Go test's file relative to the top of the checkout, or "" if it
// cannot tell. go test prints a file's name without its directory or, with -trimpath, prefixed with
// the package's import path.
func (e Excerpt) findGoFile(repository, workDir string, checkout fs.FS) string {
	name := path.Base(e.File)
	importPath := e.goPackage
	if dir := path.Dir(e.File); dir != "." {
		importPath = dir
	} else if first, _, _ := strings.Cut(e.goDir, "/"); len(first) > 1 && strings.Contains(first, ".") {
		importPath = e.goDir // goDir is an import path: the package is outside the module in which gotestsum ran
	} else if e.goDir != "" {
		return path.Join(workDir, e.goDir, name)
	}
	elements := strings.Split(importPath, "/")
	for i := 0; checkout != nil && i <= len(elements); i++ {
		for _, top := range []string{workDir, ""} {
			file := path.Join(top, path.Join(elements[i:]...), name)
			if _, err := fs.Stat(checkout, file); err == nil {
				return file
			}
		}
	}
	return guessGoFile(elements, name, repository, workDir)
}

// guessGoFile guesses a Go file's path in the checkout from the elements of its package's import
// path. To find where the module's path ends, it assumes that a module is named after its
// repository, or has a one-word name.
func guessGoFile(elements []string, name, repository, workDir string) string {
	from := 0
	if len(elements) > 2 && slices.Contains([]string{"github.com", "gitlab.com"}, elements[0]) {
		from = 2 // skip the owner, whose name may equal the repository's
	}
	repository = strings.TrimSuffix(path.Base(repository), ".git")
	i := slices.IndexFunc(elements[from:], func(element string) bool { return strings.EqualFold(element, repository) })
	switch {
	case i >= 0:
		below := elements[from+i+1:]
		if len(below) > 0 && majorVersion.MatchString(below[0]) {
			below = below[1:]
		}
		dir := path.Join(below...)
		if strings.HasPrefix(dir+"/", path.Clean(workDir)+"/") {
			workDir = "" // the import path already includes workDir
		}
		return path.Join(workDir, dir, name)
	case !strings.Contains(elements[0], "."):
		return path.Join(workDir, path.Join(elements[1:]...), name)
	case len(elements) <= max(2, from+1):
		return path.Join(workDir, name)
	}
	return ""
}
