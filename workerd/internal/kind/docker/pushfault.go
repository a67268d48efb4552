//go:build linux

package docker

import (
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

var (
	// pushProgressPattern matches the lines that docker push prints before its error.
	pushProgressPattern = lazyregexp.New(`^(?:[0-9a-f]{12}: |The push refers to )`)
	// webPagePattern matches an error that ends with a reverse proxy's page, whose title has the status.
	webPagePattern = lazyregexp.New(`(?i)^([^<]*)<(?:!doctype|html).*<title>([^<]*)</title>`)
	// tooLargePattern matches the status 413, by its number or one of its names.
	tooLargePattern = lazyregexp.New(`(?i)\bHTTP 413\b|\b(?:request entity|payload|content) too large`)
)

// classifyPushError decides from the end of docker's output whether the job is to blame for a failed push.
func classifyPushError(output *tail.Writer, to string) error {
	var lines []string
	for line := range strings.Lines(output.String()) {
		if lines = append(lines, line); pushProgressPattern.MatchString(line) {
			lines = nil
		}
	}
	whole := oneLine(strings.Join(lines, ""))
	if tooLargePattern.MatchString(withoutNames(whole, to)) {
		return &jobfault.Failure{Remote: to, Text: "push " + to + ": the registry or its reverse proxy answered 413 Request Entity Too Large: " +
			"raise its limit on uploads, such as nginx's client_max_body_size"}
	}
	if page := webPagePattern.FindStringSubmatch(whole); page != nil {
		// Even a 404 is not final, since it may only mean that the registry is restarting.
		return &TransientError{Text: "push " + to + ": " + page[1] + page[2], Remote: to}
	}
	return classifyError("push "+to+": "+output.LastLine(), to)
}
