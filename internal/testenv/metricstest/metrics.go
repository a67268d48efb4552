// Package metricstest compares the documents, alerts and dashboards with the registered metrics. It is
// apart from testenv, so that other tests need not link Prometheus. Only tests import it.
package metricstest

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

var update = flag.Bool("update-metrics", false, "rewrite the table of metrics in the document")

const head = "| metric | labels | is |\n|---|---|---|\n"

// CheckMetrics compares the table at the end of a document with every metric of ours that
// the registry has, including metrics that have no value yet.
func CheckMetrics(t testing.TB, registry *prometheus.Registry, file string) {
	t.Helper()
	doc, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text, _, found := bytes.Cut(doc, []byte(head))
	if !found {
		t.Fatalf("%s has no table that begins with %q", file, head)
	}
	want := append(text, metricsTable(registry)...)
	if *update {
		if err := os.WriteFile(file, want, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	for i, line := range splitLines(want) {
		if have := splitLines(doc); i >= len(have) || have[i] != line {
			t.Fatalf("%s:%d does not list the metrics that there are: it should say\n%s\nrun this test with -update-metrics", file, i+1, line)
		}
	}
	if len(doc) != len(want) {
		t.Fatalf("%s lists metrics that are gone: run this test with -update-metrics", file)
	}
}

func splitLines(b []byte) []string { return strings.Split(string(b), "\n") }

var description = regexp.MustCompile(`fqName: ("(?:[^"\\]|\\.)*"), help: ("(?:[^"\\]|\\.)*").*variableLabels: \{(.*)\}\}$`)

func metricsTable(registry *prometheus.Registry) string {
	descs := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descs)
		close(descs)
	}()
	var rows []string
	for d := range descs {
		m := description.FindStringSubmatch(d.String())
		if m == nil {
			panic("testenv: cannot parse the description of a metric: " + d.String())
		}
		name := mustUnquote(m[1])
		help := mustUnquote(m[2])
		if !strings.HasPrefix(name, "weir_") {
			continue // skip the Go runtime's metrics
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", name, strings.ReplaceAll(m[3], ",", ", "), help))
	}
	slices.Sort(rows)
	return head + strings.Join(slices.Compact(rows), "")
}

func mustUnquote(s string) string {
	text, err := strconv.Unquote(s)
	if err != nil {
		panic(err)
	}
	return text
}
