package copies

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/fsutil"
)

// Key identifies a cache.
type Key struct {
	Cluster string `json:"cluster"`
	Pool    string `json:"pool"`
	Scope   string `json:"scope"`
	Name    string `json:"name"`
	Cleared uint64 `json:"cleared_at_lease"` // so clearing a cache changes its key
}

// ID returns the name by which the cluster knows which worker has the cache.
func (k Key) ID() string {
	const format = "jobfiles.cacheKey{Cluster:%q, Pool:%q, Scope:%q, Name:%q, Cleared:%#x}" // stored names derive from this text
	return fmt.Sprintf("cache %x", sha256.Sum256(fmt.Appendf(nil, format, k.Cluster, k.Pool, k.Scope, k.Name, k.Cleared)))
}

// Record is stored beside an idle copy's files. Files without it may be half written.
type Record struct {
	Key Key `json:"key"`
	UID int `json:"uid"` // of the jobs that use it
	State
	Used     time.Time `json:"used"`
	Unsynced string    `json:"unsynced_in_boot,omitempty"` // the boot id, until its files are on disk

	// Release 0.3.0 wrote none of the rest.
	Contents *Contents `json:"contents,omitempty"`
	Made     time.Time `json:"made,omitzero"`     // on this worker
	UsedBy   uint64    `json:"used_by,omitempty"` // a lease
	Changed  uint64    `json:"changed,omitempty"` // the lease of the last job that changed it on this worker
	// Ancestors are the latest leases under which it was restored, or offered for saving.
	Ancestors []uint64 `json:"ancestors,omitempty"`
	// IsPartial means that it started empty, although the cluster may have a good one.
	IsPartial bool `json:"partial,omitempty"`
	// IsRetired marks an empty copy that stands for a cache of release 0.3.0 with which a job has failed.
	IsRetired bool `json:"retired,omitempty"`
	// Expires is set for the kept directory of a failed job.
	Expires time.Time `json:"expires,omitzero"`
	// Shareable is set if other clients may get copies of that directory. Release 0.4.0 never sets it.
	Shareable *Shareable `json:"shareable,omitempty"`
}

// Shareable says what a copy of a kept directory must leave out.
type Shareable struct {
	Caches []string `json:"caches,omitempty"` // paths in the tree
}

// NewestLease returns the lease after which a saved version has something that the copy lacks.
func (r *Record) NewestLease() uint64 {
	return slices.Max(append([]uint64{r.Filled}, r.Ancestors...))
}

// AddAncestor adds a lease to the Ancestors.
func (r *Record) AddAncestor(lease uint64) {
	const most = 8
	r.Ancestors = append(slices.Clone(r.Ancestors[max(0, len(r.Ancestors)+1-most):]), lease)
}

// CountBytes returns the size of its files, or 0 if that is unknown.
func (r *Record) CountBytes() int64 {
	if r.Contents == nil {
		return 0
	}
	return r.Contents.Bytes
}

// Copy is one copy of a cache, in a directory of its own. It belongs to one job or to the store.
type Copy struct {
	Record
	Dir     string
	readers []context.CancelCauseFunc
	// generation counts how often it was put back, each time with files that no earlier sync has seen.
	generation uint64
}

// TreeDir returns the directory with its files.
func (c *Copy) TreeDir() string { return filepath.Join(c.Dir, "tree") }

func (c *Copy) recordFile() string { return filepath.Join(c.Dir, "copy.json") }

// SourcesFile returns the file with the record of its sources.
func (c *Copy) SourcesFile() string { return filepath.Join(c.Dir, "sources") }

func (c *Copy) writeRecord() error {
	text, err := json.Marshal(c.Record)
	if err != nil {
		return err
	}
	return fsutil.ReplaceFile(c.recordFile(), text)
}

// State is what is known about a version of a cache. It is kept with each copy, and saved with it.
type State struct {
	Filled  uint64 `json:"filled"`            // the lease of the last successful job that changed it
	Command string `json:"command,omitempty"` // that job's hashCommand
	// Siblings has the Filled of the other caches of its set after that job, by their usual names.
	Siblings map[string]uint64 `json:"siblings,omitempty"`
	// Project is the describeBuild of the job whose sources it has a record of.
	Project string `json:"project,omitempty"`
	// RewrittenBy is the hashInvocation of the job with that record, if it rewrote a source and then wrote outputs. If it
	// also wrote some before, its build tool has done that, as it would for anyCommand.
	RewrittenBy string `json:"rewritten_by,omitempty"`
	// ReadFrom is the lease of the version in the read scope from which it descends, or 0.
	ReadFrom uint64 `json:"read_from,omitempty"`
}

// Contents sums up the files of a cache.
type Contents struct {
	Files int64 `json:"files"` // with directories
	Bytes int64 `json:"bytes"`
	// Fingerprint changes with any file. It means nothing on another worker.
	Fingerprint string `json:"fingerprint"`
	Newest      int64  `json:"newest"` // in nanoseconds; without times that were set ahead on purpose

	// The same for outputs: the files whose times a tool may compare with those of sources.
	OutputFingerprint string `json:"output_fingerprint"`
	NewestOutput      int64  `json:"newest_output"` // 0: there is none

	FirstWrite int64 `json:"-"` // the earliest time of an output file after those of the last scan; 0: there is none
}

// HasExpired reports whether it is the directory of a failed job whose time is up.
func (r *Record) HasExpired() bool { return !r.Expires.IsZero() && time.Now().After(r.Expires) }
