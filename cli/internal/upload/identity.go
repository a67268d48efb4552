package upload

import (
	"crypto/sha256"
	"fmt"
)

// gitIdentity identifies the state of a repository, or of several, in the id of an upload. A retry
// finds its job by that id, even if another release has sent the first try. So the identity says
// nothing about how the repository is exported, and its inputs and their format must never change.
type gitIdentity struct {
	Usual string `json:"usual"`
	Of070 string `json:"of_070"` // release 0.7.0 also counted the version of its export
}

// identifyRepository returns the identity of the repository that x exports.
func (x *export) identifyRepository(shallow, excludes, attributes string, index []string) gitIdentity {
	const exportVersionOf070 = 3
	history := digestValues(x.refs.listing, x.settings, x.filters, x.origins, x.pinned, shallow)
	history070 := digestValues(exportVersionOf070, x.refs.listing, x.settings, x.filters, x.origins, x.pinned, shallow)
	if x.scope.AllFiles { // A retry with this scope must not find a job that lacked the files.
		history += " with all files"
		history070 = history
	}
	return gitIdentity{
		Usual: digestValues(history, excludes, attributes, index),
		Of070: digestValues(history070, excludes, attributes, index),
	}
}

func (g *gitIdentity) addRepository(other gitIdentity) {
	g.Usual += other.Usual
	g.Of070 += other.Of070
}

// identifyUpload returns Result.ID and Result.ID070 of an upload whose files outside .git have the
// given digest.
func (g gitIdentity) identifyUpload(filesDigest string) (id, id070 string) {
	id = fmt.Sprintf("%x", sha256.Sum256([]byte(filesDigest+g.Usual)))
	id070 = fmt.Sprintf("%x", sha256.Sum256([]byte(filesDigest+g.Of070)))
	return id, id070
}
