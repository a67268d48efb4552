package artifacts

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/textfile"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/workerd/internal/mask"
)

// markSecretReports notes in the manifest whether the summary of the test reports would show a secret.
// If the reports cannot be searched, it assumes so, and the job does not fail.
func (x *packer) markSecretReports(ctx context.Context) {
	if len(x.Secrets) == 0 || x.Content == nil || x.Content.Manifest.Files > failure.MaxArtifacts {
		return
	}
	var files []string
	reader, err := bundle.NewReader(x.Content.Manifest, x.Content.ReadPiece)
	if err == nil {
		files, err = failure.FindSecretReports(ctx, reader, mask.Searcher(withFlattenedForms(x.Secrets)...))
	}
	const consequence = "so summaries show only the numbers of tests"
	switch {
	case err != nil:
		x.SecretNote = fmt.Sprintf("the test reports could not be searched for secrets (%v), %s", err, consequence)
	case len(files) > 0:
		x.SecretNote = fmt.Sprintf("a secret is in %s, %s; the artifacts are not masked", owndir.List(files), consequence)
	}
	x.Content.Manifest.SecretInReports = x.SecretNote != ""
}

// withFlattenedForms adds each value and each of its lines as a summary would show them, if that differs.
func withFlattenedForms(values [][]byte) [][]byte {
	all := slices.Clone(values)
	for _, v := range values {
		whole := textfile.String(v)
		for _, text := range append(strings.Split(whole, "\n"), whole) {
			if flat := failure.FlattenText(text); len(flat) >= mask.MinLine && flat != strings.TrimSpace(text) {
				all = append(all, []byte(flat))
			}
		}
	}
	return all
}
