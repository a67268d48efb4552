// Package work decides which jobs do the same work, regardless of their commits. Workers are
// compared only on such jobs.
package work

import (
	"cmp"
	"crypto/sha256"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// Title is how users recognize a job: by its client, its project, and its name or else its command.
type Title struct {
	Client string
	// repository is the normalized git address of a checkout or, for an upload, the result of
	// UploadedProject.
	repository string
	directory  string // tells uploads with the same repository apart
	name       string
	command    fsm.Digest // set only if the job has no name
}

// Key is equal for jobs that do the same work. Their labels count too, since the same tests may fail on one
// kind of machine only.
type Key struct {
	Title
	labels string
}

// Identify returns the Key of a job's work. spec may be nil.
func Identify(j *fsm.Job, spec *pb.JobSpec) Key {
	key := Key{Title: Title{Client: j.Client, name: j.About.GetName()}}
	if url := spec.GetGit().GetUrl(); url != "" {
		key.repository = jobkind.ProjectHint(url, url)
	} else {
		key.repository = UploadedProject(spec)
		key.directory = spec.GetLayers().GetProject()
	}
	if key.name == "" && spec != nil {
		key.command = identifyCommand(spec)
	}
	for _, label := range j.Labels {
		key.labels += label.Name + "=" + label.Value + "\x00"
	}
	return key
}

// IdentifyVariant returns a digest of what a job runs: its command, variables, image and services.
// The jobs of a matrix may have the same Key, but differ in this digest. spec may be nil.
func IdentifyVariant(spec *pb.JobSpec) fsm.Digest {
	settings := &pb.JobSpec{Kind: spec.GetKind(), Services: spec.GetServices()}
	data, _ := proto.MarshalOptions{Deterministic: true}.Marshal(settings) // cannot fail: the spec was unmarshalled
	return sha256.Sum256(data)
}

// UploadedProject returns the name of the project that a job has uploaded, or "" if it is unknown.
// Clients put the name into the cache hint or, for a job without caches, into UploadLayers.Project.
func UploadedProject(spec *pb.JobSpec) string {
	if spec.GetUpload() == "" {
		return ""
	}
	name, _, _ := strings.Cut(spec.GetLayers().GetProject(), " #")
	return cmp.Or(spec.CacheHint, name)
}

// identifyCommand returns a digest of a job's command. It hashes the directory and arguments
// directly if the job has them, which is cheaper than kinds.Summarize.
func identifyCommand(spec *pb.JobSpec) fsm.Digest {
	if kind := kinds.Of(spec); kind != nil && kind.Command != nil {
		command := kind.Command(spec)
		return sha256.Sum256([]byte(command.GetDir() + "\x00" + strings.Join(command.GetArgv(), "\x00")))
	}
	return sha256.Sum256([]byte(kinds.Summarize(&pb.JobSpec{Kind: spec.Kind}).Command))
}
