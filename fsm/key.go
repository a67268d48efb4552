package fsm

import (
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// successorMark separates the two parts of a SuccessorKey: the original request key and the id of
// the replaced job.
const successorMark = "/after-job-"

// SuccessorKey returns the request key for a new job that replaces the finished job with the
// request key id. Every caller that replaces the same job computes the same key, and so gets the
// same new job. The original key then refers to the new job too.
func SuccessorKey(id string, replaced JobID) string {
	return id + successorMark + strconv.FormatUint(uint64(replaced), 10)
}

// OriginalKey returns the key from which a SuccessorKey was made, and any other key unchanged.
func OriginalKey(id string) string {
	original, _, _ := strings.Cut(id, successorMark)
	return original
}

// checkKey answers a submit whose request key is known, and refuses one whose key is too old.
// Keys are forgotten only when they would be refused as too old, so a repeated submit never
// creates a second job.
func (s *State) checkKey(j *Job, key *pb.RequestKey) (r Result, answered bool) {
	if key.GetId() == "" {
		return Result{}, false
	}
	if err := ValidateRequestKey(key.GetId()); err != nil {
		return refuse(Invalid, "submit: %v", err), true
	}
	made := key.GetCreatedMs()
	switch {
	case made <= 0:
		return refuse(Invalid, "submit: request key %s has no creation time", quote(key.GetId())), true
	case s.now-made > KeyWindow:
		return refuse(TooOld,
			"request key %s is %v old, and keys are kept for %v, so its job may already exist; "+
				"look for the job, or submit with a new key", quote(key.GetId()), millis(s.now-made), millis(KeyWindow)), true
	case made-s.now > MaxKeySkew:
		return refuse(Invalid, "request key %s is dated %v ahead of the cluster's time; correct the client's clock",
			quote(key.GetId()), millis(made-s.now)), true
	}
	k, ok := s.keys.get(j.Client, key.GetId())
	switch {
	case !ok && made < s.keys.completeFrom:
		return refuse(TooOld,
			"request key %s is from before the cluster's time was set back, when some keys were dropped, "+
				"so its job may already exist; look for the job, or submit with a new key", quote(key.GetId())), true
	case !ok:
		return Result{}, false
	}
	if k.spec != j.SpecSHA256 || k.pool != j.Pool {
		return refuse(Conflict,
			"client %[2]s has already used request key %[1]s for a different job, %[3]d; submit with a new key",
			quote(k.id), k.client, k.job), true
	}
	return Result{Job: k.job, Repeat: true}, true
}

// rememberKey remembers a job's request key for KeyWindow, from now or from the key's own time,
// whichever is later.
func (s *State) rememberKey(j *Job, key *pb.RequestKey) {
	if j.RequestKey == "" {
		return
	}
	k := &requestKey{
		client: j.Client, id: j.RequestKey, pool: j.Pool, job: j.ID, spec: j.SpecSHA256,
		made: max(s.now, key.GetCreatedMs()),
	}
	s.keys.add(k)
	if s.level >= LastingKeyLevel {
		s.passKeyOn(k)
	}
}

// passKeyOn points the original request key of a SuccessorKey at the new job, so that the original
// key is remembered as long as that job's key.
func (s *State) passKeyOn(successor *requestKey) {
	cut := strings.LastIndex(successor.id, successorMark)
	if cut < 0 {
		return
	}
	old, ok := s.keys.get(successor.client, successor.id[:cut])
	if !ok || SuccessorKey(old.id, old.job) != successor.id {
		return
	}
	isSameRequest := old.pool == successor.pool && old.spec == successor.spec
	if !isSameRequest || s.isUnfinished(old.job) {
		return
	}
	s.keys.renew(old, successor.job, max(old.made, successor.made))
}

func (s *State) isUnfinished(id JobID) bool {
	j, ok := s.jobs.get(id)
	return ok && j.State != pb.JobState_JOB_STATE_SETTLED
}

// forgetKeys removes request keys that are too old to be used. It renews the keys of unfinished
// jobs instead.
func (s *State) forgetKeys() {
	for range dueBatch {
		k, ok := s.keys.oldest()
		if !ok || s.now-k.made <= KeyWindow {
			return
		}
		if s.level >= LastingKeyLevel && s.isUnfinished(k.job) {
			s.keys.renew(k, k.job, s.now)
		} else {
			s.keys.remove(k)
		}
	}
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
