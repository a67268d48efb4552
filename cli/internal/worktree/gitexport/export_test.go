package gitexport

// The tests send their exports with package upload, which imports this one.
var (
	MaxCommits          = &maxCommits
	MaxCommitsWithNames = &maxCommitsWithNames
	MaxCommitsWithFiles = &maxCommitsWithFiles
	MaxRefFilesBytes    = &maxRefFilesBytes
	ScopeOfBases        = Scope{RefFiles: true, UnpushedRefs: true, addedFiles: filesOfBases}
)

const MaxOlderBytes = maxOlderBytes
