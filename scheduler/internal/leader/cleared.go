package leader

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// sendClearedCaches tells the worker which caches of its pool were cleared, if that has changed since this session
// last did. The worker then frees their space. No result depends on it: each grant has what concerns its job.
func (s *session) sendClearedCaches() {
	var cleared []*pb.ClearedCache
	s.term.store.View(func(st *fsm.State) {
		digest := st.DigestClearedCaches(s.pool.name)
		if digest != s.clearedDigest {
			s.clearedDigest = digest
			cleared = st.ListClearedCaches(s.pool.name)
		}
	})
	if len(cleared) > 0 {
		s.endOnError(s.out.updateAndWake(func() { s.out.cleared = cleared }))
	}
}
