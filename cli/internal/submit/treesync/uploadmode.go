package treesync

import "github.com/weirbuild/weir/proto/pb"

// uploadMode says what a job needs of its upload. Every mode sends layers if the pool takes them.
// Otherwise the upload is one bundle without .git, unless the mode needs layers.
type uploadMode uint8

const (
	withoutGit   uploadMode = iota // weir submit --upload
	gitPreferred                   // weir run: the job can do without .git, after a warning
	gitInContext                   // a Dockerfile with --include-git, which has always run without .git too
	gitRequired                    // --include-git: the job waits for a worker that takes layers
	forWorkspace                   // weir exec and weir shell, whose jobs wait likewise
)

func (m uploadMode) needsLayers() bool { return m == gitRequired || m == forWorkspace }

func (o *FileOptions) chooseUploadMode(spec *pb.JobSpec) uploadMode {
	switch {
	case o.ForWorkspace:
		return forWorkspace
	case o.IncludeGit && spec.GetDocker() != nil:
		return gitInContext
	case o.IncludeGit:
		return gitRequired
	case o.PrefersGit:
		return gitPreferred
	}
	return withoutGit
}
