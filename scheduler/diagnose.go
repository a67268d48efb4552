package scheduler

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	diagnosticLimit = 8 << 20 // maximum bytes of each file; the rest is cut off
	diagnosticChunk = 256 << 10
)

// ReadLog sends recent lines of the node's own log, and new ones if the caller follows.
func (s self) ReadLog(ctx context.Context, level string, follow bool, send func(*pb.NodeLog) error) error {
	return s.recent.Read(ctx, level, follow, send)
}

// Diagnose sends this node's files for a support request. None contains a secret: the
// configuration names key files, but never includes their content.
func (s self) Diagnose(ctx context.Context, send func(*pb.DiagnosticData) error) error {
	for _, f := range []struct {
		name  string
		write func(context.Context, io.Writer) error
	}{
		{"configuration.yaml", s.writeConfiguration}, {"log.txt", s.writeLog}, {"metrics.txt", s.writeMetrics},
		{"goroutines.txt", writeProfile("goroutine")}, {"leaked-goroutines.txt", writeProfile("goroutineleak")},
	} {
		var b bytes.Buffer
		if err := f.write(ctx, &b); err != nil {
			fmt.Fprintf(&b, "\nincomplete: %v\n", err)
		}
		b.Truncate(min(b.Len(), diagnosticLimit))
		for b.Len() > 0 {
			if err := send(&pb.DiagnosticData{File: f.name, Data: b.Next(diagnosticChunk)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeProfile returns a function that writes one of Go's profiles as text.
func writeProfile(name string) func(context.Context, io.Writer) error {
	return func(_ context.Context, w io.Writer) error { return pprof.Lookup(name).WriteTo(w, 1) }
}

// writeConfiguration writes all settings in the format of a configuration file.
func (s self) writeConfiguration(_ context.Context, w io.Writer) error {
	cfg := s.cfg
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cfg.AddFlags(flags)
	flags.VisitAll(func(f *pflag.Flag) { fmt.Fprintf(w, "%s: %s\n", f.Name, f.Value) })
	return nil
}

func (s self) writeLog(ctx context.Context, w io.Writer) error {
	return s.recent.Read(ctx, "", false, func(l *pb.NodeLog) error {
		for _, line := range l.Lines {
			fmt.Fprintf(w, "%s %-5s %s\n", time.UnixMilli(line.AtMs).UTC().Format("2006-01-02T15:04:05.000Z"), line.Level, line.Text)
		}
		return nil
	})
}

func (s self) writeMetrics(_ context.Context, w io.Writer) error {
	families, err := s.registry.Gather()
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
			return err
		}
	}
	return err
}
