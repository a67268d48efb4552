//go:build linux

package bridge

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/executor"
)

// supportedFeatures are the job features that OCluster's workers support. Pull is listed because
// they always pull base images for a Dockerfile. They never pull for an OBuilder spec, so the
// planner does not give them OBuilder jobs that ask for a pull.
const supportedFeatures = jobkind.ConcurrencyKey | jobkind.Pull | jobkind.AnyGitAddress | jobkind.BuildKit | jobkind.AnyBuildArgName

// encodeJob returns a function that writes the task as an OCluster JobDescr.
func encodeJob(t executor.Task) (func(capnp.Builder), error) {
	var action func(capnp.Builder)
	var err error
	switch kind := t.Spec.Kind.(type) {
	case *pb.JobSpec_Docker:
		action, err = encodeDockerAction(kind.Docker, t.Secrets[seal.DockerConfig])
	case *pb.JobSpec_Obuilder:
		action = func(b capnp.Builder) {
			b.SetUint16(0, schema.ActionObuilder)
			b.Struct(0, 0, 1).SetText(0, kind.Obuilder.Spec)
		}
	case *pb.JobSpec_Custom:
		action, err = encodeCustomAction(kind.Custom)
	default:
		err = errors.New("OCluster's workers do not support this kind of job")
	}
	return func(b capnp.Builder) {
		action(b)
		b.SetText(1, t.Spec.CacheHint)
		b.SetText(2, t.Spec.GetGit().GetUrl())
		b.SetTexts(3, t.Spec.GetGit().GetCommits())
		ids := slices.Sorted(maps.Keys(t.Secrets))
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == seal.DockerConfig })
		for i, s := range b.Structs(4, len(ids), 0, 2) {
			s.SetText(0, ids[i])
			s.SetText(1, string(t.Secrets[ids[i]]))
		}
	}, err
}

func encodeDockerAction(d *pb.DockerJob, login []byte) (func(capnp.Builder), error) {
	if d.Target != "" || d.Platform != "" || len(d.CacheFrom) > 0 || d.CacheTo != "" {
		return nil, errors.New("OCluster's workers do not support target, platform, or cache import and export")
	}
	user, password, err := registryLogin(d.Push, login)
	return func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionDocker)
		s := b.Struct(0, 1, 5)
		if d.GetPath() != "" {
			s.SetUint16(0, 1)
		}
		s.SetText(0, d.GetContents()+d.GetPath())
		s.SetText(1, d.Push)
		s.SetText(2, user)
		s.SetText(3, password)
		var args []string
		for _, a := range d.BuildArgs {
			args = append(args, a.Name+"="+a.Value)
		}
		s.SetTexts(4, args)
		s.SetBit(16, d.Squash)
		s.SetBit(17, d.Buildkit)
		s.SetBit(18, d.IncludeGit)
	}, err
}

// registryLogin returns the user and password for pushing an image. The config.json must have exactly
// one login, like those that the gateway generates.
func registryLogin(image string, config []byte) (user, password string, err error) {
	if image == "" || len(config) == 0 {
		return "", "", nil
	}
	var c struct {
		Auths map[string]struct {
			Auth string `json:"auth"`
		} `json:"auths"`
	}
	if json.Unmarshal(config, &c) != nil || len(c.Auths) != 1 { // the error could quote a secret
		return "", "", fmt.Errorf("the secret %s must hold the credentials for one registry: OCluster's workers accept only one",
			seal.DockerConfig)
	}
	for _, a := range c.Auths {
		pair, err := base64.StdEncoding.DecodeString(a.Auth)
		user, password, ok := strings.Cut(string(pair), ":")
		if err == nil && ok {
			return user, password, nil
		}
	}
	return "", "", fmt.Errorf("the secret %s has no user and password", seal.DockerConfig)
}

// encodeCustomAction encodes a custom job. Its payload must be a Cap'n Proto message, as the gateway
// stores it.
func encodeCustomAction(c *pb.CustomJob) (func(capnp.Builder), error) {
	m, err := capnp.Read(bytes.NewReader(c.Payload))
	if err != nil {
		return nil, errors.New("the job's payload is not a Cap'n Proto message, which OCluster's workers require")
	}
	payload := m.Root()
	return func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionCustom)
		s := b.Struct(0, 0, 2)
		s.SetText(0, c.Kind)
		s.Copy(1, payload)
	}, nil
}
