// Package sendrule decides whether a local file goes to a job. Decide is the whole rule, and is pure. An Examiner
// gathers the facts for it, and bundle.WorkingTreeWith applies its answers. A caller chooses only what a doubt
// does. What a job gets of .git is decided elsewhere.
//
// The rule is described in docs/reference/exec.md.
package sendrule

// Facts is all that the decision about one file depends on.
type Facts struct {
	IsTracked bool // the index of the file's own repository has it
	// IsInUntrackedRepository means that a repository around that one does not track it, as with a second checkout.
	IsInUntrackedRepository bool

	IsIgnored  bool // git ignores it
	IsHeld     bool // git has ignored it earlier; see tree.StillIgnoredFile
	IsIncluded bool // the user has named it, as with --include
	IsAtJob    bool // a running job has got the file, and now gets its edits
	IsInCI     bool // the rules for CI apply

	IsSwapFile   bool // see IsSwapFile
	IsCapability bool
	IsSecretFile bool // it is the file of a secret, or of the capability in use
	IsPrivate    bool // only its owner may read it, although the umask lets others read new files
	Origin       Origin
}

// Origin says how a file has got its present content.
type Origin int

const (
	// NotWritten means that weir has not put the content there.
	NotWritten Origin = iota
	// Written means that the content came from a job, and may be a key: it is an artifact, or the change of a command
	// that had secrets or included files.
	Written
	// WrittenAsSource means that the content is any other change of a command. If such a file is private, that is
	// usually the work of mktemp.
	WrittenAsSource
)

// Action is what happens to a file.
type Action int

const (
	Send Action = iota
	LeaveOut
	// Doubtful means that the file may be a secret that nobody has meant to send. An upload must not just leave it
	// out: if a command has made it, the workspace would keep its own copy as an output, and later commands would run
	// on that old version.
	Doubtful
)

// Answer is the decision about one file.
type Answer struct {
	Action Action
	Reason string // one of the constants below; empty for Send
}

// The reasons why a file is left out.
const (
	IgnoredReason = "git ignores it; --include sends it"
	HeldReason    = "git has stopped ignoring it while weir was running; ignore it again, or git add it to send it"
)

// The reasons why a file is doubtful.
const (
	SecretDoubt     = "it is the file of a secret"
	CapabilityDoubt = "it is a weir capability"
	PrivateDoubt    = "only its owner may read it"
	CIDoubt         = "in CI, an earlier step may have left it"
)

// Doubts are all reasons why a file is doubtful, in the order in which a message lists such files.
var Doubts = []string{SecretDoubt, CapabilityDoubt, PrivateDoubt, CIDoubt}

// Decide says whether a file goes to the job.
func Decide(f Facts) Answer {
	switch {
	// The user has chosen the file.
	case f.countsAsTracked(), f.IsIncluded:
		return Answer{Action: Send}

	// It belongs on this machine. A swap file has the text of the edited file, even if git ignores that.
	case f.IsIgnored, f.IsSwapFile:
		return Answer{LeaveOut, IgnoredReason}
	case f.IsHeld:
		return Answer{LeaveOut, HeldReason}

	// Without its edits, the job would go on with an old version.
	case f.IsAtJob:
		return Answer{Action: Send}

	// Nobody has chosen, so the file goes unless it may be a secret.
	case f.IsCapability:
		return Answer{Doubtful, CapabilityDoubt}
	case f.IsSecretFile:
		return Answer{Doubtful, SecretDoubt}
	case f.IsPrivate && f.Origin != WrittenAsSource:
		return Answer{Doubtful, PrivateDoubt}
	case f.IsInCI && f.Origin == NotWritten:
		return Answer{Doubtful, CIDoubt}
	}
	return Answer{Action: Send}
}

// countsAsTracked reports whether somebody has added the file to this project. In CI, a nested repository may be
// another project that an earlier step has checked out. At a desk, the user has put it there.
func (f Facts) countsAsTracked() bool {
	isOfOtherProject := f.IsInCI && f.IsInUntrackedRepository
	return f.IsTracked && !isOfOtherProject
}
