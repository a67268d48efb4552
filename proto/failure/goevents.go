package failure

import (
	"cmp"
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// maxGoPackages is how many Go packages get a Finder of their own. Any further packages that run at
// the same time share one Finder.
const maxGoPackages = 128

// minSplitBytes is the shortest length of the parts into which go test -json splits a long line,
// except for the last part. It is 1 KiB minus room for an incomplete character.
const minSplitBytes = 1<<10 - utf8.UTFMax

// goEvent is a line of go test -json.
type goEvent struct {
	Action, Package, ImportPath, Test, Output string
}

func parseGoEvent(text []byte) (e goEvent, ok bool) {
	ok = hasAnyPrefix(text, `{"Time":"`, `{"Action":"`, `{"ImportPath":"`) && json.Unmarshal(text, &e) == nil
	return e, ok && e.Action != ""
}

// goEvents reads the output of go test -json, which interleaves packages. Each package has its own
// Finder until its result arrives.
type goEvents struct {
	packages map[string]*Finder
	bytes    int // total bytes of test output that the Finders keep
}

// addEvent returns a candidate if the event says that a package failed.
func (g *goEvents) addEvent(number int, e goEvent) *candidate {
	key := cmp.Or(e.Package, e.ImportPath)
	if g.packages[key] == nil && len(g.packages) >= maxGoPackages {
		key = ""
	}
	f := g.packages[key]
	switch {
	case e.Output != "":
		if f == nil {
			f = &Finder{started: true, isGoPackage: true}
			if g.packages == nil {
				g.packages = map[string]*Finder{}
			}
			g.packages[key] = f
		}
		g.addOutput(f, number, e)
	case f != nil && e.Test == "" && e.Action != "start":
		g.bytes -= f.goTests.bytes
		delete(g.packages, key)
		if c := f.best; c != nil && (e.Action == "fail" || e.Action == "build-fail") {
			c.proven = true
			c.closed = true
			return c
		}
	}
	return nil
}

func (g *goEvents) addOutput(f *Finder, number int, e goEvent) {
	continuesLine := f.inSplitLine
	f.inSplitLine = len(e.Output) >= minSplitBytes && !strings.HasSuffix(e.Output, "\n")
	if continuesLine {
		return // an excerpt shows only the start of a line
	}
	g.bytes -= f.goTests.bytes
	f.goTests.current = f.goTests.outputs[e.Test] // the event names its test, in place of a "=== NAME" line
	f.number = number - 1
	f.addLine([]byte(e.Output))
	if g.bytes+f.goTests.bytes > maxGoOutput {
		f.goTests.dropOutputs()
		if g.bytes+f.goTests.bytes > maxGoOutput {
			f.goTests = goTests{}
		}
	}
	g.bytes += f.goTests.bytes
	if f.best != nil && f.best.goPackage == "" {
		f.best.goPackage = e.Package
	}
}

// findUnfinished returns the first failure in the packages that have no result, or nil.
func (g *goEvents) findUnfinished() (first *candidate) {
	for _, f := range g.packages {
		c := f.best
		if c == nil || !c.proven {
			continue
		}
		if first == nil || c.anchor < first.anchor {
			first = c
		}
	}
	return first
}
