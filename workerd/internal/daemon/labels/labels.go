// Package labels makes the labels that a worker announces: the operator's, and those that describe its machine.
package labels

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// maxLabels is how many labels the cluster accepts from a worker.
const maxLabels = 32

// Parse parses the operator's name=value pairs and sorts them by name.
func Parse(pairs []string) ([]*pb.Label, error) {
	var labels []*pb.Label
	for _, text := range pairs {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--label %q: give name=value", text)
		}
		labels = append(labels, &pb.Label{Name: name, Value: value})
	}
	sortLabels(labels)
	for i := range labels[min(1, len(labels)):] {
		if labels[i].Name == labels[i+1].Name {
			return nil, fmt.Errorf("--label %s is given twice", labels[i].Name)
		}
	}
	return labels, nil
}

// WithFound adds the detected labels in found to the operator's labels in given. A given label wins
// over a detected one of the same name, and detected labels are dropped once there are maxLabels.
func WithFound(given, found []*pb.Label) []*pb.Label {
	labels := slices.Clone(given)
	for _, f := range found {
		named := slices.ContainsFunc(given, func(l *pb.Label) bool { return l.Name == f.Name })
		if !named && len(labels) < maxLabels {
			labels = append(labels, f)
		}
	}
	sortLabels(labels)
	return labels
}

func sortLabels(labels []*pb.Label) {
	slices.SortFunc(labels, func(a, b *pb.Label) int { return strings.Compare(a.Name, b.Name) })
}

// kernelVersion returns 6.8 for 6.8.0-45-generic, and "" if release looks different.
func kernelVersion(release string) string {
	digits := func(r rune) bool { return r < '0' || r > '9' }
	if parts := strings.FieldsFunc(release, digits); len(parts) > 1 && strings.HasPrefix(release, parts[0]+"."+parts[1]) {
		return parts[0] + "." + parts[1]
	}
	return ""
}
