package ui

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A node of a later release may send a kind of outcome that this client does not know.
func TestDocumentPrintsAnUnknownOutcomeAsItsNumber(t *testing.T) {
	var out strings.Builder
	testenv.Must(t, Document{W: &out, Line: true}.Print(&pb.Outcome{Kind: 99}, nil))
	if got := out.String(); !strings.Contains(got, `"kind":"99"`) || strings.Contains(got, "exit_code") {
		t.Errorf("got %s, want the kind 99 without an exit code", got)
	}
}
