package jobkind

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// TakesInput reports whether a job's command may get input, and whether its output reaches the
// client unmasked. A job with secrets must opt in with allow_shell, because input and output pass
// through the nodes, which could learn the secrets that way.
func TakesInput(spec *pb.JobSpec) bool { return spec.GetSealed() == nil || spec.GetAllowShell() }

// TakesGuests reports whether a job's client may start a second process in it.
func TakesGuests(spec *pb.JobSpec) bool {
	return spec.GetAllowShell() || (spec.GetStreams() && TakesInput(spec))
}

// TakesEdits reports whether a job has a stream of edits, and other commands may join it. So the files of its
// workspace may change while it runs. Edits count as input, so TakesInput applies.
func TakesEdits(spec *pb.JobSpec) bool {
	w := spec.GetWorkspace()
	mayBeJoined := w.GetRules() != nil && w.GetWriteBack()
	return (w.GetFollowsEdits() || mayBeJoined) && spec.GetStreams() && TakesInput(spec)
}

// Limits of what a client sends when it attaches.
const (
	maxAttachID  = 64
	maxTermBytes = 128
	maxArgvBytes = 256 << 10
)

// CheckConsole refuses a job whose streams, terminal or shell could not work.
func CheckConsole(spec *pb.JobSpec) error {
	switch {
	case spec.Workspace.GetFollowsEdits() && !TakesEdits(spec):
		return errors.New("a job follows edits only if it has streams, " +
			"and with secrets only with --allow-shell, which trusts the nodes with them")
	case spec.Workspace.GetHasPrompts() && (!spec.Workspace.FollowsEdits || !spec.Workspace.WriteBack):
		return errors.New("changes come back at a shell's prompts only if the job follows edits and writes back")
	case spec.Workspace.GetShares() != 0 && (!spec.Workspace.FollowsEdits || !spec.Workspace.WriteBack):
		return errors.New("a job shares another's workspace only if it follows edits and writes back")
	case spec.ForwardsPorts && !TakesGuests(spec):
		return errNoForwarding
	case !spec.Streams && spec.Terminal != nil:
		return errors.New("a job with a terminal must have streams too")
	case !spec.Streams && !spec.AllowShell:
		return nil
	case spec.GetCommand() == nil && spec.GetSandbox() == nil:
		return errors.New("only a command, on the host or with --image, can have input, a terminal or a shell: leave out --allow-shell")
	case spec.Streams && len(spec.RetryExitCodes) > 0:
		return errors.New("a command with its client's streams is never repeated: leave out --retry-exit-codes")
	case spec.Terminal != nil && !TakesInput(spec):
		return errors.New("a job with secrets gets a terminal only with --allow-shell, which trusts the nodes with them")
	}
	return checkTerminal(spec.Terminal)
}

// CheckAttach refuses a request that the job's spec does not allow.
func CheckAttach(spec *pb.JobSpec, r *pb.AttachRequest) error {
	switch {
	case r.Id == "" || len(r.Id) > maxAttachID:
		return fmt.Errorf("the request needs an id of 1 to %d bytes", maxAttachID)
	case r.Guest == nil && !spec.Streams:
		return errors.New("the job's command has no streams: read its log instead")
	case r.Edits && (r.Guest != nil || !TakesEdits(spec)):
		return errors.New("the job does not follow edits: that needs --live, and with secrets also --allow-shell")
	case r.Guest == nil:
		return nil
	case len(r.Guest.ForwardedPorts) > 0:
		return checkForward(spec, r.Guest)
	case !TakesGuests(spec) && spec.Streams:
		return errors.New("the job has secrets, so it takes a second process only with --allow-shell, which trusts the nodes with them")
	case !TakesGuests(spec):
		return errors.New("the job takes no second process: submit it with --allow-shell")
	case proto.Size(r.Guest) > maxArgvBytes:
		return fmt.Errorf("the command is longer than %d bytes", maxArgvBytes)
	case slices.ContainsFunc(r.Guest.Argv, func(arg string) bool { return strings.ContainsRune(arg, 0) }):
		return errors.New("an argument of the command contains a zero byte")
	}
	return checkTerminal(r.Guest.Terminal)
}

func checkTerminal(t *pb.Terminal) error {
	if name := t.GetTerm(); len(name) > maxTermBytes || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("the terminal's type %.40q is not valid: set TERM to a name such as xterm", name)
	}
	return nil
}
