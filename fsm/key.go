package fsm

import (
	"slices"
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
	k, ok := s.keys.get(&requestKey{client: j.Client, id: key.GetId()})
	switch {
	case !ok && made < s.keysFrom:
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
	s.linkKey(k)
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
	old, ok := s.keys.get(&requestKey{client: successor.client, id: successor.id[:cut]})
	if !ok || SuccessorKey(old.id, old.job) != successor.id || old.pool != successor.pool || old.spec != successor.spec || s.isUnfinished(old.job) {
		return
	}
	s.renewKey(old, successor.job, max(old.made, successor.made))
}

// renewKey replaces a key with a copy, because snapshots may share the original.
func (s *State) renewKey(old *requestKey, job JobID, made int64) {
	next := *old
	next.job, next.made = job, made
	s.forgetKey(old)
	s.linkKey(&next)
}

func (s *State) isUnfinished(id JobID) bool {
	j, ok := s.jobs.get(id)
	return ok && j.State != pb.JobState_JOB_STATE_SETTLED
}

func (s *State) linkKey(k *requestKey) {
	s.keys.set(k)
	s.keysByAge.load(k)
	n, _ := s.keyCounts.get(k.client)
	s.keyCounts.set(k.client, n+1)
}

// forgetKeys removes request keys that are too old to be used. It renews the keys of unfinished
// jobs instead.
func (s *State) forgetKeys() {
	for range dueBatch {
		k, ok := s.keysByAge.min()
		if !ok || s.now-k.made <= KeyWindow {
			return
		}
		if s.level >= LastingKeyLevel && s.isUnfinished(k.job) {
			s.renewKey(k, k.job, s.now)
		} else {
			s.forgetKey(k)
		}
	}
}

// dropKeys removes the request keys of a removed client, so that a later client with its name
// does not get its jobs. It scans all clients' keys, because clients are rarely removed.
func (s *State) dropKeys(client string) {
	if n, _ := s.keyCounts.get(client); n == 0 {
		return
	}
	for _, k := range slices.Collect(s.keysByAge.all()) {
		if k.client == client {
			s.forgetKey(k)
		}
	}
}

func (s *State) forgetKey(k *requestKey) {
	s.keysByAge.del(k)
	s.keys.del(k)
	if n, _ := s.keyCounts.get(k.client); n > 1 {
		s.keyCounts.set(k.client, n-1)
	} else {
		s.keyCounts.del(k.client)
	}
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
