package disk

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/logstoretest"
)

func testOptions(dir string) Options {
	return Options{Dir: dir, SegmentBytes: minSegmentBytes, BudgetBytes: 1 << 30}
}

func openStore(t testing.TB, o Options) *Store {
	t.Helper()
	s, err := Open(o)
	testenv.Must(t, err)
	return s
}

func closeStore(t testing.TB, s *Store) {
	t.Helper()
	testenv.Must(t, s.Close())
}

func tidyStore(t testing.TB, s store.Store) {
	t.Helper()
	testenv.Must(t, s.(*Store).Tidy(t.Context()))
}

func TestSuite(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for name, segment := range map[string]int64{"tiny segments": minSegmentBytes, "usual segments": DefaultSegmentBytes} {
		t.Run(name, func(t *testing.T) {
			logstoretest.Run(t, logstoretest.Maker{
				Open: func(t testing.TB, dir string) store.Store {
					o := testOptions(dir)
					o.SegmentBytes = segment
					return openStore(t, o)
				},
				Tidy: tidyStore,
			})
		})
	}
}

func BenchmarkStore(b *testing.B) {
	logstoretest.Bench(b, logstoretest.Maker{
		Open: func(t testing.TB, dir string) store.Store { return openStore(t, Options{Dir: dir}) },
	})
}
