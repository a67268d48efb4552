package gateway

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/internal/git/gitaddress"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// jobRequest is a job as an OCluster client submitted it.
type jobRequest struct {
	pool    string
	spec    *pb.JobSpec
	secrets map[string][]byte
}

// decodeJobRequest decodes the parameters of a submit call.
func decodeJobRequest(params capnp.Struct) (*jobRequest, error) {
	job := params.Pointer(1).Struct()
	d := &jobRequest{pool: params.Pointer(0).Text(), secrets: map[string][]byte{}, spec: &pb.JobSpec{
		Urgent: params.Bit(0), CacheHint: validCacheHint(job.Pointer(1).Text()), CancelOnDisconnect: true,
	}}
	repository := job.Pointer(2).Text()
	commits := job.Pointer(3).Texts()
	for i, hash := range commits {
		commits[i] = strings.ToLower(hash) // the cluster cannot do this once the job is sealed
	}
	if len(commits) > 0 {
		d.spec.Git = &pb.GitContext{Url: gitaddress.WithoutWebUser(repository), Commits: commits}
	}
	for s := range job.Pointer(4).Structs() {
		d.secrets[s.Pointer(0).Text()] = []byte(s.Pointer(1).Text())
	}
	action := job.Pointer(0)
	switch tag := job.Uint16(0); tag {
	case schema.ActionDocker:
		return d, d.decodeDockerAction(action.Struct())
	case schema.ActionObuilder:
		d.spec.Kind = &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: action.Struct().Pointer(0).Text()}}
	case schema.ActionCustom:
		custom := action.Struct()
		d.spec.Kind = &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: custom.Pointer(0).Text(), Payload: capnp.CopyRoot(custom.Pointer(1))}}
	default:
		return nil, fmt.Errorf("the job asks for action %d, which this gateway does not know", tag)
	}
	return d, nil
}

func (r *jobRequest) decodeDockerAction(s capnp.Struct) error {
	job := &pb.DockerJob{Squash: s.Bit(16), Buildkit: s.Bit(17), IncludeGit: s.Bit(18), Push: s.Pointer(1).Text()}
	switch text := s.Pointer(0).Text(); s.Uint16(0) {
	case 0:
		job.Dockerfile = &pb.DockerJob_Contents{Contents: text}
	case 1:
		job.Dockerfile = &pb.DockerJob_Path{Path: text}
	default:
		return errors.New("the job's Dockerfile is neither a text nor a path")
	}
	// OCluster fills in a build argument that has no value from its worker's environment. That may
	// hold secrets, so no value is looked up here.
	job.BuildArgs = kinds.BuildArgs(s.Pointer(4).Texts(), func(string) (string, bool) { return "", false })
	r.spec.Kind = &pb.JobSpec_Docker{Docker: job}
	r.spec.Pull = true // OCluster's worker always pulls
	if user := s.Pointer(2).Text(); job.Push != "" && user != "" {
		login, err := dockerConfigFor(job.Push, user, s.Pointer(3).Text())
		r.secrets[seal.DockerConfig] = login
		return err
	}
	return nil
}

// dockerConfigFor returns a config.json with the credentials for an image's registry.
func dockerConfigFor(image, user, password string) ([]byte, error) {
	ref, err := name.ParseReference(image)
	if err != nil {
		return nil, fmt.Errorf("push target: %w", err)
	}
	registry := ref.Context().RegistryStr()
	if registry == name.DefaultRegistry {
		registry = authn.DefaultAuthKey
	}
	type login struct {
		Auth string `json:"auth"`
	}
	return json.Marshal(map[string]any{"auths": map[string]login{
		registry: {base64.StdEncoding.EncodeToString([]byte(user + ":" + password))},
	}})
}

// maxHint is the longest cache hint that the cluster accepts, in bytes.
const maxHint = 256

// validCacheHint returns the hint, or its hash if the cluster would reject it. OCluster's plugin
// derives hints from a Dockerfile's first line.
func validCacheHint(hint string) string {
	if len(hint) <= maxHint && utf8.ValidString(hint) && !strings.ContainsFunc(hint, unicode.IsControl) {
		return hint
	}
	sum := sha256.Sum256([]byte(hint))
	return "sha256:" + hex.EncodeToString(sum[:])
}
