package dirsync

import (
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// A client numbers the commands of its tree, and each request names the previous command that counts. A directory
// that lacks this number has missed a command, so its outputs may be older than those that the user has last built.
// A new directory has no outputs, and so has missed nothing.

// maxCommands limits State.Commands. Only a command that was queued during so many others needs an older number.
const maxCommands = 64

// HasMissedCommand reports whether a request's previous command has run elsewhere.
func (r *Record) HasMissedCommand(request *pb.Workspace) bool {
	previous := jobkind.PreviousCommand(request)
	isRepeated := slices.Contains(r.Commands, request.GetCommand())
	return previous != 0 && !isRepeated && !slices.Contains(r.Commands, previous)
}

// noteRequest adds a request's command to State.Commands. Its previous command stays listed too, since any number of
// hooks may name the same one.
func (r *Record) noteRequest(request *pb.Workspace) {
	previous := jobkind.PreviousCommand(request)
	if len(r.Commands) == 0 || slices.Contains(r.Commands, previous) {
		r.noteCommand(previous)
	}
	r.noteCommand(request.GetCommand())
}

func (r *Record) noteCommand(number uint64) {
	others := deleteFromCopy(r.Commands, func(other uint64) bool { return other == number })
	r.Commands = append(others[max(0, len(others)+1-maxCommands):], number)
}
