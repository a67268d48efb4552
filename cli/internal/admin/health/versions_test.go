package health

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestVersionsNameFewOfManyWorkersThroughAPipe(t *testing.T) {
	t.Parallel()
	all := &pb.StatusOfNodes{Quorum: true}
	for n := range 400 {
		all.Workers = append(all.Workers, &pb.Worker{Pool: "linux", Name: fmt.Sprint("w", n), Version: "0.6.0"})
	}
	var out bytes.Buffer
	testenv.Must(t, (ui.Text{W: &out, Whole: true}).Print(nil, func(t *ui.Table) { PrintVersions(t, all) }))
	if want := " 400: linux/w0 linux/w1 linux/w2 linux/w3 linux/w4 …\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("the table is\n%s\nwant it to end with %q", &out, want)
	}
}
