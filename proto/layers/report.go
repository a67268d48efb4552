package layers

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// ReportName is the file of an upload that has its Report, as JSON. Clients before 0.5.0 send none.
const ReportName = ".git/weir-report"

// Report is what a workspace must know of a working tree, and cannot see in its files. Names are bytes, since
// they need not be UTF-8.
type Report struct {
	DirName []byte `json:"dir_name,omitempty"` // of the working tree
	// Receipts are for the last write-back from each workspace, if that has refused something.
	Receipts []Receipt `json:"receipts,omitempty"`
	// Ignored has the files that the latest commands have written, and the directories above them, if they are still
	// on the user's disk as they came back, but not in the upload. Names of directories end with a slash.
	Ignored [][]byte `json:"ignored,omitempty"`
	// Edited has the files that would be in Ignored, had the user not changed or touched them.
	Edited [][]byte `json:"edited,omitempty"`
	// Kept has the sources that git has begun to ignore while a command followed edits, if they are still on the user's
	// disk as they were sent, but not in the upload. Releases before 0.7.0 neither write nor read it.
	Kept []KeptFile `json:"kept,omitempty"`
}

// KeptFile names one version of a source. Another workspace of the same tree may have an older version.
type KeptFile struct {
	Name []byte `json:"name"`
	Time int64  `json:"time"` // as it was sent
}

// Receipt says that the changes of a job have reached the working tree, apart from some.
type Receipt struct {
	Job     uint64    `json:"job"`
	Refused []Refusal `json:"refused"`
}

// AddRefusal adds a change to a file of which the job was given a version. sent is nil if it was given none.
func (r *Receipt) AddRefusal(name string, sent *tree.File) {
	if sent != nil && sent.Type == tree.Directory { // which the write-back has deleted, if it could
		sent = nil
	}
	r.Refused = append(r.Refused, Refusal{Name: []byte(name), Sent: IdentifyVersion(sent)})
}

// Refusal is a change that the working tree does not take.
type Refusal struct {
	Name []byte `json:"name"`
	Sent string `json:"sent,omitempty"` // the version that the job was given, see IdentifyVersion
}

// IdentifyVersion returns a text that stands for the content and the time of an uploaded file, or "" for nil.
func IdentifyVersion(f *tree.File) string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Append(nil, f.Type, f.IsExecutable, f.Time, f.Digest)))
}

// IsTimeOfWriteBack reports whether a file may have got its time from a write-back, whose latest time is newest.
func IsTimeOfWriteBack(t, newest int64) bool {
	const span = int64(10 * time.Second) // its files are microseconds apart, and FAT rounds to two seconds
	return t <= newest && t > newest-span
}
