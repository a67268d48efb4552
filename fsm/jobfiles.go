package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// JobFiles holds the ids of a job's bundles. An unfinished job pins its source and its inputs: they
// are not removed, even if the job that made them is.
// A bundle is a set of files that the cluster stores.
type JobFiles struct {
	Source    string        // the uploaded directory; set until the job finishes
	Details   string        // facts about Source that its digest leaves out, such as file times; set until the job finishes
	Layers    []string      // the layers that are applied on top of Source; set until the job finishes
	Inputs    []string      // artifacts of other jobs; set until the job finishes
	Artifacts *pb.Artifacts // set once the job has finished
}

// MaxLayers is how many uploads may make up a job's source.
const MaxLayers = 32

func validateUploadLayers(c *pb.SubmitJob) error {
	layers := c.GetMoreLayers()
	lacksFirstLayer := len(layers) > 0 && c.GetUpload() == ""
	isMalformed := func(digest string) bool { return !isHex(digest, 64) }
	if lacksFirstLayer || len(layers) >= MaxLayers || slices.ContainsFunc(layers, isMalformed) {
		return fmt.Errorf("the layers of an uploaded directory must be the digests of at most %d uploads", MaxLayers)
	}
	return nil
}

// Artifacts describes the job's artifacts, or is nil if it has none.
func (j *Job) Artifacts() *pb.Artifacts {
	if j.Files == nil {
		return nil
	}
	return j.Files.Artifacts
}

// HasLostArtifacts reports whether a finished job has no artifacts because the cluster lost them before the
// result arrived. Since FactsLevel, the state has recorded that only by a text of its own.
func (j *Job) HasLostArtifacts() bool {
	return j.Artifacts() == nil && strings.Contains(j.Outcome.GetMessage(), lostFilesMessage)
}

// Needs returns the ids of the bundles that an unfinished job starts from.
func (j *Job) Needs() []string {
	switch {
	case j.Files == nil:
		return nil
	case j.Files.Source == "":
		return j.Files.Inputs
	case j.Files.Details != "":
		return slices.Concat(j.Files.Inputs, []string{j.Files.Source, j.Files.Details}, j.Files.Layers)
	}
	return slices.Concat(j.Files.Inputs, []string{j.Files.Source}, j.Files.Layers)
}

// findJobFiles returns the bundles that a submit names, or nil if it names none.
func (s *State) findJobFiles(c *pb.SubmitJob) (*JobFiles, *Refusal) {
	if c.GetUpload() == "" && len(c.GetInputs()) == 0 {
		return nil, nil
	}
	if n := len(c.GetInputs()); n > MaxInputs {
		return nil, refusal(Invalid, "the job has %d inputs; the limit is %d", n, MaxInputs)
	}
	files := new(JobFiles)
	var r *Refusal
	files.Source, r = s.findUpload(c, c.GetUpload())
	if r != nil {
		return nil, r
	}
	files.Details, r = s.findUpload(c, c.GetUploadDetails())
	if r != nil {
		return nil, r
	}
	for _, digest := range c.GetMoreLayers() {
		id, r := s.findUpload(c, digest)
		if r != nil {
			return nil, r
		}
		files.Layers = append(files.Layers, id)
	}
	for _, id := range c.GetInputs() {
		b, r := s.ArtifactsOf(JobID(id))
		if r == nil {
			r = s.CheckHasArtifacts(b)
		}
		if r != nil {
			return nil, refusal(r.Kind, "--input %d: %s", id, r.Message)
		}
		if b.Manifest.LeftOutFiles > 0 {
			return nil, refusal(Refused, "--input %d: that job has left out artifacts that its user had already; "+
				"run its command again, and pass --artifact on the command line, which stores all", id)
		}
		files.Inputs = append(files.Inputs, b.Id)
	}
	return files, nil
}

// findUpload returns the id of the uploaded bundle with this digest, or "" if digest is empty. The
// upload must belong to the submitting client or, if the new job uses the source of another
// client's shared job, to that client.
func (s *State) findUpload(c *pb.SubmitJob, digest string) (string, *Refusal) {
	if digest == "" {
		return "", nil
	}
	owner := cmp.Or(c.GetSharedUse().GetSourceOf(), c.GetClient())
	b, ok := s.bundles.byKey.get(&Bundle{key: bundleKey{kind: sourceKind, pool: c.GetPool(), owner: owner, name: digest}})
	switch {
	case ok && b.Committed:
		return b.Id, nil
	case owner != c.GetClient():
		return "", refusal(NotFound, "the directory that client %s uploaded for that job has expired: let it run the job again", owner)
	}
	return "", refusal(NotFound,
		"client %s has no uploaded directory %s in pool %s: it has expired, or was never uploaded; upload it again",
		owner, quote(digest), c.GetPool())
}

// ArtifactsOf returns the artifacts of a finished job, or says why there are none.
func (s *State) ArtifactsOf(id JobID) (*Bundle, *Refusal) {
	j, r := s.findJob(id)
	switch {
	case r != nil:
		return nil, r
	case j.State != pb.JobState_JOB_STATE_SETTLED:
		return nil, refusal(Refused, "job %d has not finished, so it has no artifacts yet; wait for it with weir job wait %[1]d", id)
	case j.Artifacts().GetDeleted():
		return nil, refusal(Expired, "the artifacts of job %d were deleted (weir audit says by whom); run the job again", id)
	case j.Artifacts() == nil && j.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED:
		return nil, refusal(NotFound, "job %d has no artifacts, because it was cancelled; run the job again", id)
	case j.HasLostArtifacts():
		return nil, refusal(NotFound, "job %d has no artifacts: they were lost in a recovery, or when its lease ended; run the job again", id)
	case j.Artifacts() == nil:
		return nil, refusal(NotFound, "job %d has no artifacts: %s", id, explainMissingArtifacts(j))
	}
	b, ok := s.bundles.get(j.Artifacts().Bundle)
	if !ok {
		return nil, refusal(Expired, "the artifacts of job %d have expired after pool %s's --keep-files-for; run the job again", id, j.Pool)
	}
	return b, nil
}

// explainMissingArtifacts says why a finished job has never had artifacts.
func explainMissingArtifacts(j *Job) string {
	var spec pb.JobSpec
	if proto.Unmarshal(j.Spec, &spec) == nil && len(spec.Artifacts) == 0 && spec.Workspace == nil {
		return "it was submitted without --artifact"
	}
	return fmt.Sprintf("%s; see weir logs %d", cmp.Or(shownOutcome(j).GetMessage(), "its build left none"), j.ID)
}

// deleteArtifacts removes the artifacts of a finished job before they expire.
func (s *State) deleteArtifacts(c *pb.DeleteArtifacts) Result {
	id := JobID(c.GetJob())
	if j, ok := s.jobs.get(id); ok && j.Artifacts() != nil && j.Artifacts().Bundle == "" { // already deleted, or expired
		return Result{Repeat: true}
	}
	b, r := s.ArtifactsOf(id)
	if r != nil {
		return Result{Refusal: r}
	}
	if user, ok := s.findUser(b); ok {
		return refuse(Refused, "delete %v: job %d has them as an input; "+
			"wait until it has finished, or cancel it (weir job cancel %[2]d)", b, user)
	}
	s.removeBundle(b)
	j, _ := s.jobs.get(id)
	next := cloneJob(j)
	next.Files = &JobFiles{Artifacts: &pb.Artifacts{Files: j.Artifacts().Files, Bytes: j.Artifacts().Bytes, Deleted: true}}
	s.storeJob(j, next)
	return Result{}
}

// findUser returns an unfinished job that needs a bundle. If the bundle is pinned, this takes a
// scan of all jobs.
func (s *State) findUser(b *Bundle) (JobID, bool) {
	if s.bundles.isPinned(b.Id) {
		for j := range s.jobs.values() {
			if slices.Contains(j.Needs(), b.Id) {
				return j.ID, true
			}
		}
	}
	return 0, false
}

// countPins adds delta to the pin counts of the bundles that a job needs. A source counts as used
// when its pin count changes. Artifacts do not, because they expire by the age of the job that made
// them.
func (s *State) countPins(j *Job, delta int) {
	for _, id := range j.Needs() {
		s.bundles.countPins(id, delta)
		switch b, ok := s.bundles.get(id); {
		case !ok: // the builder adds bundles after jobs
		case b.Kind == sourceKind:
			s.replaceBundle(b, func(m *pb.Bundle) {
				m.UsedMs = s.now
				m.Submitted = m.Submitted || (delta > 0 && s.level >= SpentUploadLevel)
			})
		default:
			s.updateExpiry(b)
		}
	}
}

// settleArtifacts is called when an attempt has ended. The attempt's artifacts become the job's if
// the attempt gave the job its result, and are removed otherwise, unless the job waits for them.
func (s *State) settleArtifacts(j *Job, a *Attempt) {
	if s.bundles.records.len() == 0 || j.AwaitsArtifacts() {
		return
	}
	b, ok := s.bundles.byKey.get(&Bundle{key: bundleKey{kind: artifactsKind, pool: j.Pool, lease: a.Lease}})
	if !ok {
		return
	}
	if !b.Committed || j.State != pb.JobState_JOB_STATE_SETTLED || !isResult(a.Outcome.GetKind()) {
		s.removeBundle(b)
		return
	}
	next := cloneJob(j)
	m := b.Manifest
	next.Files = &JobFiles{Artifacts: &pb.Artifacts{Bundle: b.Id, Files: m.Files, Bytes: m.Bytes, LeftOutFiles: m.LeftOutFiles}}
	s.storeJob(j, next)
	s.renewBundle(b)
}

// releaseArtifacts recomputes when a job's artifacts expire, after the job has been removed.
func (s *State) releaseArtifacts(j *Job) {
	if b, ok := s.bundles.get(j.Artifacts().GetBundle()); ok {
		s.updateExpiry(b)
	}
}

// GrantFiles returns what a job's worker must know about files, or nil below BundleLevel.
func (s *State) GrantFiles(j *Job) *pb.GrantFiles {
	p, ok := s.Pool(j.Pool)
	if !ok || s.level < BundleLevel {
		return nil
	}
	limits := p.Limits()
	m := &pb.GrantFiles{MaxUploadBytes: limits.MaxUploadBytes, MaxUploadFiles: limits.MaxUploadFiles, ShareCaches: limits.ShareCaches}
	m.CountsLeftOut = s.level >= LeftOutLevel
	if j.Files != nil {
		m.Source = j.Files.Source
		m.UploadDetails = j.Files.Details
		m.MoreLayers = j.Files.Layers
		m.Inputs = j.Files.Inputs
	}
	m.ReadScope = s.ReadScope(j)
	if m.ReadScope != "" {
		m.ReadClearedAtLease = uint64(s.bundles.clearedAt(j.Pool, m.ReadScope))
	}
	if s.bundles.cleared.len() > 0 {
		m.ClearedAtLease = uint64(s.bundles.clearedAt(j.Pool, s.CacheScope(j)))
		m.Cleared = clearedPB(slices.Concat(s.bundles.clearedByName(j.Pool, s.CacheScope(j)), s.bundles.clearedByName(j.Pool, m.ReadScope)))
	}
	m.CacheBranch = j.CacheBranch()
	m.KeptOwner = s.keptOwner(j)
	return m
}

func clearedPB(list []clearedCaches) (out []*pb.ClearedCache) {
	for _, c := range list {
		out = append(out, &pb.ClearedCache{Scope: c.scope, Name: c.name, Lease: uint64(c.lease)})
	}
	return out
}

// jobFilesOf returns the files of a job in a snapshot.
func jobFilesOf(m *pb.JobRecord) *JobFiles {
	if m.GetSourceBundle() == "" && len(m.GetInputBundles()) == 0 && m.GetJob().GetArtifacts() == nil {
		return nil
	}
	return &JobFiles{
		Source:    m.GetSourceBundle(),
		Details:   m.GetDetailsBundle(),
		Layers:    m.GetLayerBundles(),
		Inputs:    m.GetInputBundles(),
		Artifacts: m.GetJob().GetArtifacts(),
	}
}

// checkJobFiles verifies that the bundles that jobs name exist, and that artifacts belong to their jobs.
func (s *State) checkJobFiles() error {
	for j := range s.jobs.values() {
		if j.Files == nil {
			continue
		}
		if isFinished := j.State == pb.JobState_JOB_STATE_SETTLED; isFinished != (j.Artifacts() != nil) || isFinished != (len(j.Needs()) == 0) {
			return fmt.Errorf("job %d: a job has inputs only until it is finished, and artifacts only then", j.ID)
		}
		ids := j.Needs()
		if id := j.Artifacts().GetBundle(); id != "" {
			ids = []string{id}
		}
		for _, id := range ids {
			if b, ok := s.bundles.get(id); !ok || !b.Committed {
				return fmt.Errorf("job %d: there is no bundle %s", j.ID, quote(id))
			}
		}
	}
	for b := range s.bundles.records.values() {
		j, ok := s.jobs.get(JobID(b.Job))
		if !ok || b.Kind != artifactsKind {
			continue
		}
		if !j.takesArtifactsOf(LeaseID(b.Lease)) && j.Artifacts().GetBundle() != b.Id {
			return fmt.Errorf("bundle %s: it is not the artifacts of job %d", b.Id, j.ID)
		}
	}
	return nil
}
