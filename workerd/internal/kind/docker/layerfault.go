//go:build linux

package docker

import (
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// BuildKit downloads a layer only when a step needs it, and reports a failed download as that step's error.

var (
	// layerErrorPattern matches the errors with which containerd's library ends the download of a blob.
	layerErrorPattern = lazyregexp.New(`(?:^|: )((?:failed to copy:|httpReadSeeker:|short read:|failed to read expected number of bytes:|unable to resume write to|failed commit on ref) .*)$`)
	// quotedPattern matches a command or a file's name in an error.
	quotedPattern = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)
	// localWritePattern matches a failure of the engine's own disk.
	localWritePattern = lazyregexp.New(`: (?:write|open|sync|rename) /`)
)

// findLayerError returns the part of a build's error that tells of a failed download, or "". What a step
// prints is never in that error.
func findLayerError(reason string) string {
	unquoted := quotedPattern.ReplaceAllStringFunc(reason, func(text string) string { return strings.Repeat(" ", len(text)) })
	rest := layerErrorPattern.FindStringSubmatch(unquoted)
	if rest == nil || localWritePattern.MatchString(unquoted) {
		return ""
	}
	return reason[len(reason)-len(rest[1]):]
}

// findLayerSource returns the base image or cache whose layer has failed. If the error has no URL that
// tells, it returns any of them, and "" if the build has none.
func (op *outputParser) findLayerSource(reason string) string {
	var images []string
	for _, s := range op.steps {
		if cache, ok := strings.CutPrefix(s.name, cacheImportPrefix); ok && s.errorText == "" {
			images = append(images, cache)
		} else if pullStep.MatchString(s.name) || internalStep.MatchString(s.name) {
			images = append(images, downloadSource(s.name))
		}
	}
	slices.Sort(images)
	best := ""
	bestScore := -1
	for _, image := range images {
		ref, err := name.ParseReference(image, name.WeakValidation)
		if err != nil {
			continue
		}
		score := 0
		for _, part := range []string{"//" + ref.Context().RegistryStr() + "/", "/" + ref.Context().RepositoryStr() + "/blobs/"} {
			if strings.Contains(reason, part) {
				score++
			}
		}
		if score > bestScore {
			best = image
			bestScore = score
		}
	}
	return best
}

// classifyStepError is classifyError for a step that may have needed a layer.
func (op *outputParser) classifyStepError(reason, of string) error {
	if download := findLayerError(reason); download != "" && of == "" && exitCode(reason) == 0 {
		if image := op.findLayerSource(download); image != "" {
			return classifyError("download a layer: "+download, image)
		}
	}
	return classifyError(reason, of)
}
