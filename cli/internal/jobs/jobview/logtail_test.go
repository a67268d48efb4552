package jobview

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSeekLastLinesCountsAsTailDoes(t *testing.T) {
	long := strings.Repeat("a line of a long log\n", 100_000)
	for _, log := range []string{"", "\n", "a", "a\n", "a\n\n\nb", long, long + strings.Repeat("x", 200_000)} {
		for _, n := range []int{0, 1, 2, 3, 3121, 50_000, 1 << 30} {
			sent := 0
			tail := func(_ context.Context, req *pb.ReadLogRequest, each func(*pb.LogData) error) error {
				at := req.Offset
				if at < 0 {
					at = max(int64(len(log))+at, 0)
				}
				for piece := range slices.Chunk([]byte(log[at:]), 10_007) {
					if err := each(&pb.LogData{Attempt: 2, Offset: at, Data: piece}); err != nil {
						return err
					}
					at, sent = at+int64(len(piece)), sent+len(piece)
				}
				return each(&pb.LogData{Attempt: 2, Offset: at, Complete: true})
			}
			lines := slices.Collect(strings.Lines(log))
			want := strings.Join(lines[max(len(lines)-n, 0):], "")
			req := new(pb.ReadLogRequest)
			if err := SeekLastLines(t.Context(), tail, req, n); err != nil || log[req.Offset:] != want || req.Attempt != 2 || sent > 2*len(want)+128<<10 {
				t.Errorf("%d lines of %d bytes: %v after reading %d bytes, %v; want the last %d bytes", n, len(log), req, sent, err, len(want))
			}
		}
	}
}

func TestTimestamperStampsEachLineOnce(t *testing.T) {
	var out strings.Builder
	s := &Timestamper{To: &out, Warn: func() { out.WriteString("(none) ") }}
	times := logtime.Marks{{Offset: 4, Ms: 1000}, {Offset: 10, Ms: 2500}}.Encode()
	for _, d := range []*pb.LogData{
		{Attempt: 1, Data: []byte("old\none"), Times: times},
		{Attempt: 1, Offset: 7, Data: []byte("..\ntwo"), Times: times},
		{Attempt: 2, Data: []byte("new\n")},
	} {
		testenv.Must(t, s.WriteData(d))
	}
	if want := "(none) old\n1970-01-01T00:00:01.000Z one..\n1970-01-01T00:00:02.500Z two\nnew\n"; out.String() != want {
		t.Errorf("have %q, want %q", out.String(), want)
	}
}

func TestTimestampsSurviveCarriageReturns(t *testing.T) {
	const log = "one\n\rtwo\n1\r2\r\r3\ncrlf\r\na\r\x1b[2Kb\n"
	want := strings.ReplaceAll("@one\n@two\n@1\r@2\r\r@3\n@crlf\r\n@a\r\x1b[2K@b\n", "@", "1970-01-01T00:00:01.000Z ")
	times := logtime.Marks{{Ms: 1000}}.Encode()
	for cut := range strings.IndexByte(log, 0x1b) + 1 {
		var out strings.Builder
		s := &Timestamper{To: &out}
		for _, d := range []*pb.LogData{{Data: []byte(log[:cut]), Times: times}, {Offset: int64(cut), Data: []byte(log[cut:]), Times: times}} {
			testenv.Must(t, s.WriteData(d))
		}
		if out.String() != want {
			t.Errorf("cut at %d: have %q, want %q", cut, out.String(), want)
		}
	}
}
