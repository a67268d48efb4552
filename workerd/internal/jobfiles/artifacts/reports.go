package artifacts

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

const onlyNumbers = "summaries show only the numbers of tests"

// markSecretReports notes in the manifest whether the summary of the test reports may show a secret: one of
// the job's own, or one in the reports of an input, which this worker does not know.
func (pk *packer) markSecretReports(ctx context.Context) {
	if pk.Content == nil {
		return
	}
	pk.SecretNote = pk.searchReports(ctx)
	if pk.SecretNote == "" && len(pk.MarkedInputs) > 0 {
		// A log may be public, so the note leaves the reason to the job's owner.
		pk.SecretNote = fmt.Sprintf("%s, as for the input from job %d; `weir job show %d` says why", onlyNumbers, pk.MarkedInputs[0], pk.Job)
	}
	pk.Content.Manifest.SecretInReports = pk.SecretNote != ""
}

// searchReports returns a note if the summary would show one of the job's secrets. If the reports
// cannot be searched, it assumes so, and the job does not fail.
func (pk *packer) searchReports(ctx context.Context) (note string) {
	if len(pk.Secrets) == 0 || pk.Content.Manifest.Files > failure.MaxArtifacts {
		return ""
	}
	var files []string
	reader, err := bundle.NewReader(pk.Content.Manifest, pk.Content.ReadPiece)
	if err == nil {
		files, err = failure.FindSecretReports(ctx, reader, mask.Searcher(withFlattenedForms(pk.Secrets)...))
	}
	switch {
	case err != nil:
		return fmt.Sprintf("the test reports could not be searched for secrets (%v), so %s", err, onlyNumbers)
	case len(files) > 0:
		return fmt.Sprintf("a secret is in %s, so %s; the artifacts are not masked, and `weir job delete-artifacts %d` deletes them",
			owndir.List(files), onlyNumbers, pk.Job)
	}
	return ""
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
