package disk

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/logstoretest"
)

// After a rollback to an earlier release, the store does not mistake newer segments for damage: it
// refuses to open, and leaves all files unchanged.
func TestOpenRefusesNewerSegment(t *testing.T) {
	o := testOptions(t.TempDir())
	s := openStore(t, o)
	k := logstoretest.Key(1)
	logstoretest.Put(t, s, k, logstoretest.Text(k, 900))
	closeStore(t, s)

	newer := segmentPath(o.Dir, 7)
	b := (&segment{}).encodePreamble()
	b[len(segmentName)] = 2
	binary.LittleEndian.PutUint32(b[preambleSumAt:], checksum(b[:preambleSumAt]))
	b = append(b, "records of another kind"...)
	testenv.Must(t, os.WriteFile(newer, b, fileMode))
	before := fileNames(t, o.Dir)
	_, err := Open(o)
	e, ok := errors.AsType[*NewerError](err)
	if !ok || e.Path != newer || e.Found != 2 || !strings.Contains(err.Error(), "start the weir release that wrote it") {
		t.Fatalf("opened: %v", err)
	}
	if after := fileNames(t, o.Dir); !slices.Equal(before, after) {
		t.Errorf("there were %v, and now %v", before, after)
	}

	b[len(segmentName)] = 3 // the checksum does not match, so this is damage
	testenv.Must(t, os.WriteFile(newer, b, fileMode))
	s = openStore(t, o)
	logstoretest.Want(t, s, k, logstoretest.Text(k, 900))
	closeStore(t, s)
}

func fileNames(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}
