package term

import (
	"net/url"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

const (
	maxURL      = 2000
	maxURLSpans = 8
)

// urlPattern matches only ASCII URLs, so that look-alike characters cannot disguise where a link
// leads.
var urlPattern = lazyregexp.New(`\bhttps?://[-\w.~:/?#\[\]@!$&()*+,;=%]+`)

// WithLinks splits spans where an http or https URL begins or ends, and sets their Link.
func WithLinks(spans []Span) []Span {
	var whole strings.Builder
	for _, s := range spans {
		whole.WriteString(s.Text)
	}
	text := whole.String()
	if !strings.Contains(text, "://") {
		return spans
	}
	for _, m := range urlPattern.FindAllStringIndex(text, 32) {
		link := trimPunctuation(text[m[0]:min(m[1], m[0]+maxURL+1)])
		u, err := url.Parse(link)
		isPlainURL := err == nil && u.Hostname() != "" && u.User == nil
		if !isPlainURL || m[1]-m[0] > maxURL {
			continue
		}
		var from, to int
		spans, from = splitSpans(spans, m[0])
		spans, to = splitSpans(spans, m[0]+len(link))
		if to-from > maxURLSpans {
			continue
		}
		for i := from; i < to; i++ {
			spans[i].Link = link
		}
	}
	return spans
}

// trimPunctuation removes trailing punctuation that belongs to the surrounding sentence, not to the
// URL.
func trimPunctuation(link string) string {
	for {
		link = strings.TrimRight(link, ".,:;!?*")
		last := link[len(link)-1:]
		if opening := map[string]string{")": "(", "]": "["}[last]; opening == "" || strings.Count(link, opening) >= strings.Count(link, last) {
			return link
		}
		link = link[:len(link)-1]
	}
}

// splitSpans splits a span if necessary, so that a span begins at byte offset at of the line. It
// returns the spans and the index of that span.
func splitSpans(spans []Span, at int) ([]Span, int) {
	for i, s := range spans {
		if at == 0 {
			return spans, i
		}
		if at < len(s.Text) {
			spans[i].Text, s.Text = s.Text[:at], s.Text[at:]
			return slices.Insert(spans, i+1, s), i + 1
		}
		at -= len(s.Text)
	}
	return spans, len(spans)
}

// TrimSpans removes the first n bytes of a line.
func TrimSpans(spans []Span, n int) []Span {
	spans, i := splitSpans(spans, n)
	return spans[i:]
}
