package cmdenv

import (
	"strings"
	"testing"
)

func TestProgressMakesRoomForMessages(t *testing.T) {
	var screen strings.Builder
	e := &Env{Stderr: &screen}
	e.ShowProgress("not on a pipe")
	if e.progress.timer != nil {
		t.Error("a pipe gets a progress line")
	}
	e.progress.setText(&screen, "waiting")
	e.progress.drawText()
	e.PrintStatus("news")
	e.EndProgress()
	e.progress.drawText() // simulates a timer that fires just as the line ends
	got := screen.String()
	if !strings.HasPrefix(got, "\rweir: waiting [") || !strings.Contains(got, " \rweir: news\n") ||
		(!strings.HasSuffix(got, "\n") && !strings.HasSuffix(got, " \r")) {
		t.Errorf("the screen got %q", got)
	}
}
