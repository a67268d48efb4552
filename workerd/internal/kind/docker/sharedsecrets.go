//go:build linux

package docker

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync"
)

// sharedSecrets tells each job the secrets of the other jobs of its scope. BuildKit runs a common step
// once, with the secrets of any of its builds, and gives the output to all of them.
//
// BuildKit also replays a step's output to a new build for as long as any build has the step, even if the
// first one has ended. So a scope's secrets are kept until none of its jobs runs.
type sharedSecrets struct {
	mu     sync.Mutex
	scopes map[string]*scopeSecrets
	clock  int // counts the starts and ends of jobs
}

// maxEndedSecrets is how many bytes a scope keeps of the secrets that overlap with none of its running jobs.
const maxEndedSecrets = 1 << 20

// scopeSecrets are the secrets of a scope since it was last idle.
type scopeSecrets struct {
	starts  []int // of the running jobs, in order
	values  map[string]*secretUse
	version int // rises with each new value
}

type secretUse struct {
	jobs int // running jobs that have the value
	end  int // of the last job that had it
}

// overlap is one job's view of the secrets of its scope.
type overlap struct {
	all   *sharedSecrets
	scope string
	start int
	own   [][]byte
}

// beginJob adds a job with the secrets that its steps can read. The caller must call endJob.
func (s *sharedSecrets) beginJob(scope string, secrets [][]byte) *overlap {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.scopes == nil {
		s.scopes = map[string]*scopeSecrets{}
	}
	if s.scopes[scope] == nil {
		s.scopes[scope] = &scopeSecrets{values: map[string]*secretUse{}}
	}
	known := s.scopes[scope]
	s.clock++
	known.starts = append(known.starts, s.clock)
	for _, v := range secrets {
		if known.values[string(v)] == nil {
			known.values[string(v)] = &secretUse{}
			known.version++
		}
		known.values[string(v)].jobs++
	}
	return &overlap{all: s, scope: scope, start: s.clock, own: secrets}
}

func (o *overlap) endJob() {
	s := o.all
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.scopes[o.scope]
	known.starts = slices.DeleteFunc(known.starts, func(start int) bool { return start == o.start })
	if len(known.starts) == 0 {
		delete(s.scopes, o.scope)
		return
	}
	s.clock++
	for _, v := range o.own {
		use := known.values[string(v)]
		use.jobs--
		use.end = s.clock
	}
	known.forgetOldest()
}

// forgetOldest keeps a scope that is never idle within maxEndedSecrets.
func (s *scopeSecrets) forgetOldest() {
	size := 0
	for _, v := range slices.SortedFunc(maps.Keys(s.values), func(a, b string) int { return cmp.Compare(s.values[b].end, s.values[a].end) }) {
		if use := s.values[v]; use.jobs > 0 || use.end > s.starts[0] {
			continue
		}
		size += len(v)
		if size > maxEndedSecrets {
			delete(s.values, v)
		}
	}
}

// listForeign returns the secrets of the other jobs and their version, unless the caller has that
// version already. A nil overlap has none.
func (o *overlap) listForeign(known int) (values [][]byte, version int) {
	if o == nil {
		return nil, known
	}
	o.all.mu.Lock()
	defer o.all.mu.Unlock()
	scope := o.all.scopes[o.scope]
	if scope.version == known {
		return nil, known
	}
	for text := range scope.values {
		if v := []byte(text); !slices.ContainsFunc(o.own, func(own []byte) bool { return bytes.Equal(own, v) }) {
			values = append(values, v)
		}
	}
	return values, scope.version
}
