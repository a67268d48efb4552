package dirsync

import (
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// Record lists the files of a directory that git tracks or would add, and those in .git. Whatever else is
// there is an output. It must be kept out of the job's reach. The zero value stands for an empty directory.
type Record struct {
	State
	files          []tree.File     // with the times that they have on the user's disk
	isStillIgnored map[string]bool // State.StillIgnored, while the record is in memory
}

// State is what a record says about the directory as a whole.
type State struct {
	Version int      `json:"version"`
	Layers  []string `json:"layers"`
	DirName string   `json:"dir_name"` // the checkout's name while a job uses it; "": the default name

	// The next four fields describe the last command that has started here.
	Command    uint64 `json:"command"` // see pb.Workspace
	Job        uint64 `json:"job"`
	Ended      int64  `json:"ended"` // when it ended, by the file system's clock; no file is newer
	HasChanges bool   `json:"has_changes"`

	// HasWithheldChanges is about the commands that shared the directory with the last command.
	HasWithheldChanges bool `json:"has_withheld_changes,omitempty"`
	// Commands are the numbers of the latest commands that the directory has not missed; see commands.go.
	Commands []uint64 `json:"commands,omitempty"`
	// LatestCommand is only in the records of releases up to 0.13.0; see upgradeRecord.
	LatestCommand uint64 `json:"latest_command,omitempty"`

	IsIndexStale bool `json:"index_stale"` // git's index must be written again
	// Overrides are the files of the upload for which the directory instead keeps a change that the
	// user's tree has refused.
	Overrides []layers.Refusal `json:"overrides"`
	Departed  departures       `json:"departed"`
	// Hidden are the outputs that the user's tree has had, before git began to ignore them.
	Hidden [][]byte `json:"hidden,omitempty"`
	// StillIgnored are the outputs that git has stopped ignoring while a command followed edits. They stay outputs until git tracks them.
	StillIgnored [][]byte `json:"held,omitempty"`

	// Prepared has the digest of the JobSpec.prepare that has succeeded, for each directory.
	Prepared map[string]string `json:"prepared,omitempty"`
	// PrepareInputs has, for each directory, the sources that its JobSpec.prepare depends on. Releases up to 0.12.0 drop it.
	PrepareInputs map[string]*prepareInputs `json:"prepare_inputs,omitempty"`
	// PreparedWithChanges is the directory whose JobSpec.prepare changed sources in the last job.
	PreparedWithChanges string `json:"prepared_with_changes,omitempty"`

	// The next four fields are only for the workspace of a CI job; see keptchanges.go.
	KeptChanges      []keptChange `json:"kept_changes,omitempty"`
	KeptStaged       []string     `json:"kept_staged,omitempty"`    // the entries that steps have staged in the present index
	HasReturnedIndex bool         `json:"returned_index,omitempty"` // the last step's write-back stages files on the runner
	// ExpectedSteps are the hashes of the next steps, as an earlier CI job has run them in the caches that are now here.
	ExpectedSteps []string `json:"expected_steps,omitempty"`

	// The remaining fields are set only for a workspace in a container.
	ImageDigest string   `json:"image_digest"`
	Mounts      []string `json:"mounts"` // the directories outside the checkout that are kept
}

// recordVersion is 0 in the records of 0.4.0, see upgradeRecord.
const recordVersion = 1

// The flags of a record's files. The value 4 is skipped, because release 0.4.0 used it for
// something else.
const (
	byCommand     = 1  // a command has written the file's content
	byLastCommand = 2  // the last command has written it
	onlyHere      = 8  // the file stays although the upload lacks it, as a refused change does (rule 4)
	hasOldTime    = 16 // a command gave it an old time that no source had, so it is older here than for the user
	replacesSent  = 32 // it has replaced a file of the upload

	touchedByLastCommand = 64  // the last command changed only its time
	editedInCommand      = 128 // an edit came while a plain command ran, whose newer outputs may be from the old content
)

// noLayer is the layer of a file that does not come from an upload.
const noLayer = 0xff

// ReadRecord reads a record that Write has stored. To save memory, it reuses the name strings of
// next, the files of the next upload.
func ReadRecord(file string, next []tree.File) (*Record, error) {
	r := &Record{isStillIgnored: map[string]bool{}}
	err := layers.WalkList(file, &r.State, func(f *tree.File, left int) {
		for len(next) > 0 && next[0].Name != f.Name && tree.CompareNames(next[0].Name, f.Name) < 0 {
			next = next[1:]
		}
		if len(next) > 0 && next[0].Name == f.Name {
			f.Name = next[0].Name
			next = next[1:]
		}
		r.files = append(slices.Grow(r.files, left), *f)
	})
	for _, name := range r.StillIgnored {
		r.isStillIgnored[string(name)] = true
	}
	upgradeRecord(r)
	return r, err
}

// Write stores the record.
func (r *Record) Write(file string) error {
	r.Version = recordVersion
	r.forgetOutdatedPrepare()
	r.StillIgnored = nil
	for name := range r.isStillIgnored {
		r.StillIgnored = append(r.StillIgnored, []byte(name))
	}
	return layers.WriteList(file, r.State, r.files)
}

// Has reports whether a name is one of the sources, or a file that the job has added to them.
func (r *Record) Has(name string) bool { return tree.Find(r.files, name) != nil }
