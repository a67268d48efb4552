package kinds

import (
	"strings"
	"unicode"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/shellquote"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// maxSummaryText is the length of the command and the repository in a summary, in characters.
const maxSummaryText = 200

// Summarize returns what lists show of a job's spec. It leaves out variables, and the credentials
// and queries of URLs.
func Summarize(s *pb.JobSpec) *pb.JobSummary {
	return &pb.JobSummary{
		Command: summarizeText(describeWork(s)), Repository: summarizeText(s.GetGit().GetUrl()), Commits: s.GetGit().GetCommits(),
	}
}

// describeWork returns a job's command, or else its kind with what it builds.
func describeWork(s *pb.JobSpec) string {
	k := Of(s)
	if k == nil {
		return ""
	}
	if k.Command != nil {
		return shellquote.Join(k.Command(s).GetArgv())
	}
	text := k.Name
	if rows := k.Show(s); len(rows) > 0 && rows[0].Text != "" {
		text += ": " + rows[0].Text
	}
	if pushes := jobkind.Pushes(s.GetDocker()); len(pushes) > 0 {
		text += ", push " + pushes[0]
	}
	return text
}

var (
	urlLogin = lazyregexp.New(`(?i)(https?://)[^/\s]*@|(://)[^/\s:]*:[^/\s]*@`)
	urlQuery = lazyregexp.New(`(://[^\s?'"]*\?)[^\s'"]+`)
)

// HideLogins removes the credentials and queries of the URLs in a text.
func HideLogins(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return urlQuery.ReplaceAllString(urlLogin.ReplaceAllString(text, "$1$2"), "$1…")
}

// summarizeText turns text into one line of at most maxSummaryText characters, without the
// credentials of URLs.
func summarizeText(text string) string {
	var line []rune
	for _, r := range HideLogins(text) {
		if unicode.IsControl(r) {
			r = ' '
		}
		switch {
		case r == ' ' && (len(line) == 0 || line[len(line)-1] == ' '):
		case len(line) == maxSummaryText:
			return string(line[:maxSummaryText-1]) + "…"
		default:
			line = append(line, r)
		}
	}
	return strings.TrimSpace(string(line))
}
