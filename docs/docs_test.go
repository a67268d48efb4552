package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	repository = os.DirFS("..")

	codeBlock  = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan   = regexp.MustCompile("`[^`]*`")
	inlineLink = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)`)
	heading    = regexp.MustCompile(`(?m)^#+ +(.*\S)`)
	notInSlug  = regexp.MustCompile(`[^\pL\pN _-]`)
)

// A page is a Markdown file, reduced to its outgoing links and its anchors.
type page struct {
	links   []link
	anchors []string
}

// A link leads to a file or directory, named from the root of the repository.
type link struct{ written, target, anchor string }

func TestEveryLinkWorks(t *testing.T) {
	pages := readPages(t)
	for name, p := range pages {
		for _, l := range p.links {
			if _, err := fs.Stat(repository, l.target); err != nil {
				t.Errorf("%s links to %s: %v", name, l.written, err)
			} else if l.anchor != "" && !slices.Contains(pages[pageAt(l.target)].anchors, l.anchor) {
				t.Errorf("%s links to %s, which has no such heading", name, l.written)
			}
		}
	}
}

func TestEveryPageIsReachableFromTheReadme(t *testing.T) {
	unreached := readPages(t)
	for queue := []string{"README.md"}; len(queue) > 0; queue = queue[1:] {
		for _, l := range unreached[queue[0]].links {
			queue = append(queue, pageAt(l.target))
		}
		delete(unreached, queue[0])
	}
	for name := range unreached {
		t.Errorf("no links lead from README.md to %s: add it to docs/README.md", name)
	}
}

func TestParsePage(t *testing.T) {
	got := parsePage("docs/a.md", "# A node's `--flag`\n## Same\n## Same\n```\n# comment [no](code.md)\n```\n"+
		"`[no](span.md)` [`up`](../b.md#x) [here](#same) ![picture](c.png) [far](https://example.org/d.md)\n")
	if want := []string{"a-nodes---flag", "same", "same-1"}; !slices.Equal(got.anchors, want) {
		t.Errorf("anchors are %q, want %q", got.anchors, want)
	}
	want := []link{{"../b.md#x", "b.md", "x"}, {"#same", "docs/a.md", "same"}, {"c.png", "docs/c.png", ""}}
	if !slices.Equal(got.links, want) {
		t.Errorf("links are %q, want %q", got.links, want)
	}
}

// pageAt returns the page that a reader sees at a target: for a directory, its README.
func pageAt(target string) string {
	if path.Ext(target) == ".md" {
		return target
	}
	return path.Join(target, "README.md")
}

func readPages(t *testing.T) map[string]page {
	t.Helper()
	pages := map[string]page{}
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && (hidden || name == "bin" || entry.Name() == "testdata") {
			return fs.SkipDir
		}
		if entry.IsDir() || path.Ext(name) != ".md" {
			return nil
		}
		text, err := fs.ReadFile(repository, name)
		pages[name] = parsePage(name, string(text))
		return err
	})
	if err != nil || len(pages["README.md"].links) == 0 {
		t.Fatalf("read %d pages, and want a README.md with links among them: %v", len(pages), err)
	}
	return pages
}

// parsePage finds a page's relative links, and the anchors that GitHub gives to its headings.
func parsePage(name, text string) page {
	var p page
	text = codeBlock.ReplaceAllString(text, "")
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		anchor := strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-")
		seen[anchor]++
		if seen[anchor] > 1 {
			anchor = fmt.Sprintf("%s-%d", anchor, seen[anchor]-1)
		}
		p.anchors = append(p.anchors, anchor)
	}
	for _, match := range inlineLink.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
		file, anchor, _ := strings.Cut(match[1], "#")
		if strings.Contains(file, ":") {
			continue
		}
		target := name
		if file != "" {
			target = path.Join(path.Dir(name), file)
		}
		p.links = append(p.links, link{match[1], target, anchor})
	}
	return p
}
