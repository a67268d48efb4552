package layers

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// ReportName is the file in an upload that contains its Report, as JSON.
const ReportName = ".git/weir-report"

// Report holds the facts about a working tree that a workspace needs and cannot derive from the
// uploaded files. Names are byte slices because they need not be UTF-8.
type Report struct {
	DirName []byte `json:"dir_name,omitempty"` // the working tree's directory name
	// Receipts has an entry for each workspace whose last write-back refused some changes.
	Receipts []Receipt `json:"receipts,omitempty"`
	// Ignored lists the files that the latest commands wrote back and that are unchanged on the
	// user's disk, but are not in the upload. It also lists their parent directories, whose names
	// end with a slash.
	Ignored [][]byte `json:"ignored,omitempty"`
	// Edited lists the files that would be in Ignored if the user had not changed or touched them.
	Edited [][]byte `json:"edited,omitempty"`
	// Kept has the sources that git has begun to ignore while a command followed edits, if they are still on the user's
	// disk as they were sent, but not in the upload.
	Kept []KeptFile `json:"kept,omitempty"`
	// Artifacts has the versions of artifacts that are on the user's disk, by the job that has stored them. The job
	// need not store them again. See IdentifyArtifact.
	Artifacts map[uint64][]string `json:"artifacts,omitempty"`
}

// IdentifyArtifact returns a short text that stands for an artifact's name, mode and content.
func IdentifyArtifact(e *bundle.Entry, content tree.Digest) string {
	sum := sha256.Sum256(stablefmt.Appendf(nil, "%q %o %x", e.Name, uint32(e.Mode), content[:]))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// KeptFile names one version of a source. Another workspace of the same tree may have an older version.
type KeptFile struct {
	Name []byte `json:"name"`
	Time int64  `json:"time"` // as it was sent
}

// Receipt confirms that a job's changes were written back to the working tree, except for those in
// Refused.
type Receipt struct {
	Job     uint64    `json:"job"`
	Refused []Refusal `json:"refused"`
}

// AddRefusal records that the job's change to the file name was not written back. sent is the
// version of the file that was uploaded to the job, or nil if there was none.
func (r *Receipt) AddRefusal(name string, sent *tree.File) {
	if sent != nil && sent.Type == tree.Directory {
		// The write-back has deleted the directory if it could, so treat it as not sent.
		sent = nil
	}
	r.Refused = append(r.Refused, Refusal{Name: []byte(name), Sent: IdentifyVersion(sent)})
}

// Refusal is a job's change to a file that was not written back to the working tree.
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
	// One write-back gives its files times that are microseconds apart, and FAT rounds times to two
	// seconds.
	const span = int64(10 * time.Second)
	return t <= newest && t > newest-span
}
