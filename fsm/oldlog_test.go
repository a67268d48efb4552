package fsm_test

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
)

// TestOldLogs replays the logs in testdata, one for each feature level, and compares the results
// and the final state with the recorded ones: nodes of different builds must agree. Never rewrite
// a log. To add one for a new level, name it in the list and run once with -update.
func TestOldLogs(t *testing.T) {
	for _, name := range []string{"level-1", "level-2", "level-3", "level-4", "level-5", "level-6", "level-7",
		"level-8", "level-8-restore", "level-9", "level-10", "level-11", "level-12", "level-13", "level-14", "level-15", "level-16", "level-17",
		"level-18", "level-18-released", "level-19", "level-20", "level-20-artifacts", "level-21",
		"level-21-evictions", "level-22", "level-23"} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join("testdata", name+".log.gz")
			if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) && *update {
				saveLog(t, file)
			}
			want, err := os.ReadFile(strings.TrimSuffix(file, ".log.gz") + ".sum")
			if err != nil {
				t.Fatal(err)
			}
			if got := replayDigest(t, readLog(t, file)); got != string(want) {
				t.Errorf("the log gives\n%sand gave\n%s", got, want)
			}
		})
	}
}

// replayDigest replays a log and returns a digest of the state and the results. It leaves out the
// messages of refusals, which are never stored.
func replayDigest(t *testing.T, log [][]byte) string {
	t.Helper()
	s, answers := fsm.New(), sha256.New()
	for _, data := range log {
		r := s.Apply(decodeCommand(t, data))
		if r.Refusal != nil {
			r.Refusal = &fsm.Refusal{Kind: r.Refusal.Kind}
		}
		io.WriteString(answers, fsmtest.Render(r))
	}
	return fmt.Sprintf("state %x\nanswers %x\n", s.Hash(), answers.Sum(nil))
}

func saveLog(t *testing.T, file string) {
	t.Helper()
	log, _, end := recordLog(t, 2026, 3000)
	for _, c := range append(restoreSkipping(snapshot(t, end), 100), recoverSkipping(10)) {
		data, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, data)
		if r := end.Apply(decodeCommand(t, data)); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	for _, data := range log {
		w.Write(append(binary.AppendUvarint(nil, uint64(len(data))), data...))
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, packed.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(strings.TrimSuffix(file, ".log.gz")+".sum", []byte(replayDigest(t, log)), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readLog(t *testing.T, file string) (log [][]byte) {
	t.Helper()
	packed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	for len(data) > 0 {
		size, n := binary.Uvarint(data)
		log = append(log, data[n:n+int(size)])
		data = data[n+int(size):]
	}
	return log
}
