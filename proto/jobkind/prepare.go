package jobkind

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// JobSpec.prepare is a script that starts in the top directory of the checkout, and stops at the
// first line that fails. Its text therefore does not depend on the directory in which the job's
// command runs. A script for another directory begins with a cd that both sh and cmd.exe
// understand.

const maxPrepareBytes = 16 << 10

// PrepareFailure begins the message of a job whose command has not run, since its JobSpec.prepare has failed.
const PrepareFailure = "prepare has failed, so the command did not run: "

// EmptyWorkspaceNotice is part of the message in which a worker says that a working tree's earlier
// workspace is missing. Clients match this text, so it must never change.
const EmptyWorkspaceNotice = " starts with an empty workspace, since "

var (
	shellSpecial  = lazyregexp.New("[\"$`\\\\]")
	shellEscape   = lazyregexp.New(`\\(.)`)
	leadingChange = lazyregexp.New(`^cd "\./((?:[^"\\]|\\.)+)"\n`)
)

// JoinPrepare returns the JobSpec.prepare that runs a script in a directory of the checkout, which may be ".".
func JoinPrepare(dir, script string) string {
	if dir == "." {
		return script
	}
	return `cd "./` + shellSpecial.ReplaceAllString(dir, `\$0`) + "\"\n" + script
}

// SplitPrepare undoes JoinPrepare.
func SplitPrepare(text string) (dir, script string) {
	match := leadingChange.FindStringSubmatch(text)
	if match == nil {
		return ".", text
	}
	return shellEscape.ReplaceAllString(match[1], "$1"), text[len(match[0]):]
}

// CheckPrepare refuses a JobSpec.prepare that could not run.
func CheckPrepare(spec *pb.JobSpec) error {
	switch text := spec.GetPrepare(); {
	case text == "":
	case spec.GetCommand() == nil && spec.GetSandbox() == nil:
		return errors.New("prepare runs only before a command, on the host or with --image: leave it out")
	case len(text) > maxPrepareBytes:
		return fmt.Errorf("prepare is %d bytes, at most %d are allowed: put it in a script of the repository", len(text), maxPrepareBytes)
	case strings.ContainsRune(text, 0):
		return errors.New("prepare contains a zero byte")
	}
	return nil
}

// HasPrepareFailed reports whether an attempt has ended with the failure of its JobSpec.prepare.
func HasPrepareFailed(o *pb.Outcome) bool {
	return o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && strings.HasPrefix(o.Message, PrepareFailure)
}
