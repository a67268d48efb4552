package isolation

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/misconfig"
)

func TestWorkersCannotShareUIDs(t *testing.T) {
	testenv.NeedRoot(t)
	reserve := func(r UIDRange, wantFree bool) (release func()) {
		t.Helper()
		release, err := r.Reserve()
		if (err == nil) != wantFree || misconfig.Is(err) == wantFree {
			t.Fatalf("%v: %v", r, err)
		}
		return release
	}
	release := reserve(UIDRange{90910, 90919}, true)
	reserve(UIDRange{90919, 90929}, false)
	reserve(UIDRange{90920, 90929}, true)()
	release()
	reserve(UIDRange{90919, 90929}, true)()
}
