// Package logtext has the beginnings of the lines that a worker writes into a job's log, and by which
// other programs tell those lines from the build's output. Writer and reader may be of different
// releases, and logs are kept, so a text never changes.
//
// The texts are also used in format strings and regular expressions. None contains a percent sign, and
// only those that begin with a bracket need quoting in a regular expression.
package logtext

// Lines before the build's output.
const (
	BuildingOn         = "Building on "
	Fetching           = "Fetching "
	Unpacked           = "Unpacked "
	CheckingOut        = "Checking out "
	Merging            = "Merging "
	UpdatingSubmodules = "Updating submodules"
	BasedOn            = "Based on "
	PrivateNetwork     = "[this worker gives jobs a private network "
)

// TagHasMoved follows a bracket and an image's name. It says that the next line about that image replaces the last.
const TagHasMoved = " has moved since that download began"

// Lines about caches, before or after the build's output.
const (
	Cache  = "Cache " // is followed by the cache's name and a colon
	Caches = "Caches: "
)

// Lines during or after the build's output.
const (
	Notice           = "[weir: " // says that a part of the log is lost
	TimeLimit        = "Time limit of "
	RunningProcesses = "Processes that were still running:" // the whole line; the list follows
	JobOutput        = "Output of the job, "
)

// Closing lines, about the attempt's files and times.
const (
	Artifacts             = "Artifacts: "
	StoredArtifacts       = "Stored the artifacts: "
	NoArtifacts           = "No artifacts were stored"
	ArtifactsNotStoredYet = "The artifacts are not stored yet: "
	WaitingToStore        = "Waiting for the cluster to store "
	JobDirectory          = "The job's directory "
	Time                  = "Time: " // is followed by the phases, as package phasetext formats them
)

// The last line, which gives the attempt's outcome.
const (
	JobSucceeded = "Job succeeded"
	JobFailed    = "Job failed"
	JobCancelled = "Job cancelled"
	JobStopped   = "Job stopped"
)
