package cistep

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// The last release, whose Go knows only Unicode 15, must find the same job when it retries a step.
func TestKeyIgnoresTheUnicodeVersion(t *testing.T) {
	sum := sha256.Sum256([]byte(`"é\U0001fae9" "linux" [] `))
	want := fmt.Sprintf("step-%x", sum[:16])
	if got, err := (Step{ID: "é\U0001fae9"}).makeKey("linux", &pb.JobSpec{}); err != nil || got != want {
		t.Errorf("the key is %s (%v), want %s", got, err, want)
	}
}
