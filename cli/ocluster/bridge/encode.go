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

	"github.com/weirbuild/weir/cli/ocluster/capnp"
	"github.com/weirbuild/weir/cli/ocluster/schema"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/logins"
)

// supportedFeatures are the features of jobs that OCluster's workers have.
const supportedFeatures = jobkind.ConcurrencyKey | jobkind.AnyGitAddress | jobkind.BuildKit | jobkind.AnyBuildArgName

// encodeJob returns what fills in OCluster's description of a job.
func encodeJob(t executor.Task) (func(capnp.Builder), error) {
	var action func(capnp.Builder)
	var err error
	switch kind := t.Spec.Kind.(type) {
	case *pb.JobSpec_Docker:
		action, err = encodeDockerAction(kind.Docker, t.Secrets[logins.Secret])
	case *pb.JobSpec_Obuilder:
		action = func(b capnp.Builder) {
			b.SetUint16(0, schema.ActionObuilder)
			b.Struct(0, 0, 1).SetText(0, kind.Obuilder.Spec)
		}
	case *pb.JobSpec_Custom:
		action, err = encodeCustomAction(kind.Custom)
	default:
		err = errors.New("OCluster's workers do not know this kind of job")
	}
	return func(b capnp.Builder) {
		action(b)
		b.SetText(1, t.Spec.CacheHint)
		b.SetText(2, t.Spec.GetGit().GetUrl())
		b.SetTexts(3, t.Spec.GetGit().GetCommits())
		ids := slices.Sorted(maps.Keys(t.Secrets))
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == logins.Secret })
		for i, s := range b.Structs(4, len(ids), 0, 2) {
			s.SetText(0, ids[i])
			s.SetText(1, string(t.Secrets[ids[i]]))
		}
	}, err
}

func encodeDockerAction(d *pb.DockerJob, login []byte) (func(capnp.Builder), error) {
	if d.Target != "" || d.Platform != "" || len(d.CacheFrom) > 0 || d.CacheTo != "" {
		return nil, errors.New("OCluster's workers know neither target nor platform, and import and export no caches")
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

// registryLogin finds the user and password for an image in a config.json. There is one pair in what
// the gateway makes.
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
		return "", "", fmt.Errorf("the secret %s must hold the credentials for one registry: OCluster's workers take no more", logins.Secret)
	}
	for _, a := range c.Auths {
		pair, err := base64.StdEncoding.DecodeString(a.Auth)
		user, password, ok := strings.Cut(string(pair), ":")
		if err == nil && ok {
			return user, password, nil
		}
	}
	return "", "", fmt.Errorf("the secret %s has no user and password", logins.Secret)
}

// encodeCustomAction unpacks what the gateway has made of a custom job's payload.
func encodeCustomAction(c *pb.CustomJob) (func(capnp.Builder), error) {
	m, err := capnp.Read(bytes.NewReader(c.Payload))
	if err != nil {
		return nil, errors.New("the job's payload is no Cap'n Proto message, which OCluster's workers want")
	}
	payload := m.Root()
	return func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionCustom)
		s := b.Struct(0, 0, 2)
		s.SetText(0, c.Kind)
		s.Copy(1, payload)
	}, nil
}
