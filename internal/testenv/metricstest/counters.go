package metricstest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	growthQuery  = regexp.MustCompile(`(?:increase|rate)\((weir_\w+_total)(\{[^}]*\})?`)
	labelMatcher = regexp.MustCompile(`(\w+)="([^"$]*)"`)
)

// CheckCounters checks that a new registry already has a value for each labelled counter that the
// alerts and dashboards in dir pass to increase or rate. Prometheus does not count the first value
// of a series as an increase, so such a series must start at 0.
func CheckCounters(t testing.TB, registry *prometheus.Registry, dir string) {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{} // keys are "NAME" and "NAME LABEL=VALUE"
	for _, f := range families {
		exists[f.GetName()] = true
		for _, m := range f.Metric {
			for _, l := range m.Label {
				exists[f.GetName()+" "+l.GetName()+"="+l.GetValue()] = true
			}
		}
	}
	registered := metricsTable(registry)
	files, _ := filepath.Glob(filepath.Join(dir, "dashboards", "*.json")) // the pattern is valid
	for _, file := range append(files, filepath.Join(dir, "alerts.yml")) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, query := range growthQuery.FindAllStringSubmatch(strings.ReplaceAll(string(text), `\"`, `"`), -1) {
			name := query[1]
			ok := exists[name]
			for _, label := range labelMatcher.FindAllStringSubmatch(query[2], -1) {
				ok = ok && exists[name+" "+label[1]+"="+label[2]]
			}
			// A counter without labels needs no check: it has a value as soon as it is in use, for
			// example on the leader.
			hasLabels := regexp.MustCompile("`" + name + "` \\| \\w").MatchString(registered)
			if !ok && hasLabels {
				t.Errorf("%s misses the first step of %s%s: create the series with the value 0", file, name, query[2])
			}
		}
	}
}
