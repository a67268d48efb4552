package joblog

import (
	"io"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/spool"
)

func TestLogEndsOnceAfterARestart(t *testing.T) {
	const whole = "Building on w\noutput\nJob succeeded\n"
	for before, want := range map[string]string{
		"":                        "Building on w\nJob succeeded\n",
		"Building on w\noutput":   whole,
		"Building on w\noutput\n": whole,
		whole:                     whole,
	} {
		log, err := spool.Memory(1 << 20).Create(spool.ID{Lease: 1, Job: 1, Attempt: 1})
		testenv.Must(t, err)
		_, err = io.WriteString(log, before)
		testenv.Must(t, err)
		testenv.Must(t, EnsureLastLine(log, "w", "Job succeeded"))
		got, err := io.ReadAll(io.NewSectionReader(log, 0, log.Size()))
		testenv.Must(t, err)
		if string(got) != want {
			t.Errorf("%q became %q, want %q", before, got, want)
		}
	}
}
