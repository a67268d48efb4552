//go:build linux

package docker

import "github.com/weirbuild/weir/internal/text/lazyregexp"

// pullStep matches the names of the steps in which BuildKit resolves or pulls an image.
var pullStep = lazyregexp.New(`^(\[[^\]]*\] )?(FROM |load metadata for |resolve image config for |docker-image://)`)

// trackPull tells the request when a step that resolves or pulls an image starts or stops running.
// BuildKit runs such a step again when it needs the image's layers.
func (op *outputParser) trackPull(s *stepState, running bool) {
	if !running {
		if s.endPull != nil {
			s.endPull()
			s.endPull = nil
		}
		return
	}
	if s.endPull == nil && op.request.BeginPull != nil && pullStep.MatchString(s.name) {
		s.endPull = op.request.BeginPull()
	}
}

// endPulls ends the pulls that a build has left unfinished.
func (op *outputParser) endPulls() {
	for _, s := range op.steps {
		op.trackPull(s, false)
	}
}
