package jobview

import (
	"bytes"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Brief makes Follow show little more than the build's own output, as long as all goes well.
//
// A log does not mark the worker's lines, so Brief knows the routine ones by their text and their
// place. It shows every other line, such as a warning, or a line of a later release.
type Brief struct {
	Page     string // the URL of the job's page, or ""
	HasImage bool   // the job is a command in a container, so the lines about images are not the build's

	isIntroduced bool // a status line has named the job

	hasOutput   bool // the lines before the build's output are over
	isPreparing bool
	isInLine    bool   // the last data ended in the middle of a line
	held        []byte // lines that are left out if the job now succeeds
	heldRank    int    // rankClosingLine of the last held line
}

var (
	openingLine = lazyregexp.New(`^(` + logtext.BuildingOn + `\S+|` +
		logtext.Unpacked + `(the uploaded directory|the artifacts of job \d+): \d+ files?, .*|` +
		logtext.Cache + `\S+: (kept on this worker|copied on this worker|restored as job|starts empty|part of the cache).*|` +
		logtext.Caches + `.* source files count as changed.*|Running prepare(:| in ").*|` +
		`\[starting service \S+\]|\[service \S+ answers on port [\d ]+\])$`)
	imageLine = lazyregexp.New(`^(\(from \S+\)|\S+ is sha256:\w+( \(resolved .*\))?|---> (saved as "\w+"|using "\w+" from cache))$`)
	// openingWarning matches the worker's other lines before the build's output.
	openingWarning = lazyregexp.New(`^(Warning: |` + logtext.Cache + `\S+: |\[.*\]$)`)
	// slowStepLine matches the opening lines after which the worker may be silent for long.
	slowStepLine = lazyregexp.New(`^(\(from |\[starting service |Running prepare)`)

	// closingLines are in the order in which a worker writes them.
	closingLines = []*lazyregexp.Regexp{
		lazyregexp.New(`^(` + logtext.StoredArtifacts + `\d+ files?, .*|` + logtext.NoArtifacts + `)$`),
		lazyregexp.New(`^` + logtext.Time + `waiting \d.*$`),
		lazyregexp.New(`^` + logtext.JobSucceeded + `$`),
	}
)

// rankClosingLine returns the position of a line among closingLines, from 1, or else 0.
func rankClosingLine(text string) int {
	for i, pattern := range closingLines {
		if pattern.MatchString(text) {
			return i + 1
		}
	}
	return 0
}

// filterLog returns what to show now of the next part of a log. slowStep is the line that was left
// out last, if it says what the worker is busy with. A part of a line is always shown at once.
func (b *Brief) filterLog(data []byte) (shown []byte, slowStep string) {
	followsEmptyLine := false
	for line := range bytes.Lines(data) {
		text, isEnded := strings.CutSuffix(string(line), "\n")
		isWhole := isEnded && !b.isInLine
		b.isInLine = !isEnded
		slowStep = ""
		switch {
		case isWhole && b.isOpeningLine(text):
			b.isPreparing = b.isPreparing || strings.HasPrefix(text, "Running prepare")
			if slowStepLine.MatchString(text) {
				slowStep = text
			}
		case isWhole && b.isPreparing && text == "Running the command":
			b.isPreparing = false
			if followsEmptyLine { // the worker has written that line too
				shown = shown[:len(shown)-1]
			}
		case isWhole && rankClosingLine(text) > 0:
			if rankClosingLine(text) <= b.heldRank { // the held lines were the build's own
				shown = append(shown, b.releaseHeld()...)
			}
			b.held = append(b.held, line...)
			b.heldRank = rankClosingLine(text)
			b.hasOutput = true
		default:
			shown = append(append(shown, b.releaseHeld()...), line...)
			b.hasOutput = b.hasOutput || !openingWarning.MatchString(text)
		}
		followsEmptyLine = isWhole && text == ""
	}
	return shown, slowStep
}

func (b *Brief) isOpeningLine(text string) bool {
	if b.hasOutput {
		return false
	}
	return openingLine.MatchString(text) || (b.HasImage && imageLine.MatchString(text))
}

func (b *Brief) releaseHeld() []byte {
	held := b.held
	b.held = nil
	b.heldRank = 0
	return held
}

// introduceJob returns the one status line to print before the job's result, or "" if there was one.
func (b *Brief) introduceJob(status string) string {
	if b.isIntroduced {
		return ""
	}
	b.isIntroduced = true
	if b.Page != "" {
		return status + "; " + b.Page
	}
	return status
}
