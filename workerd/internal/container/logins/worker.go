package logins

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
)

// WorkerDir returns the directory in which `docker login` keeps the worker's own logins; "" if there is none.
func WorkerDir() string {
	if dir := os.Getenv(config.EnvOverrideConfigDir); dir != "" {
		return dir
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	return filepath.Join(home, ".docker")
}

// Precedence says whose login is used for a registry for which both the job and the worker have one.
type Precedence int

// The values of Precedence.
const (
	JobFirst Precedence = iota
	WorkerFirst
)

// ConfigWithWorkerLogins returns a config.json with the job's credentials and the worker's
// credentials from dir. A credential helper can take seconds, so it is asked only for Docker Hub
// and for the registries that isNamed accepts.
//
// If there is an error, the result still has the credentials that could be read. Only the operator
// may see the error.
func (s *Set) ConfigWithWorkerLogins(dir string, precedence Precedence, isNamed func(registry string) bool) ([]byte, error) {
	file, err := config.Load(dir)
	if err != nil {
		return s.Config(), err
	}
	var all struct {
		Auths map[string]login `json:"auths"`
	}
	if err := json.Unmarshal(s.Config(), &all); err != nil {
		return s.Config(), err
	}
	isSettled := map[string]bool{}
	for key, own := range all.Auths {
		if own != (login{}) && precedence == JobFirst {
			isSettled[canonicalKey(key)] = true
		}
	}
	var errs []error
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(file.AuthConfigs)), maps.Keys(file.CredentialHelpers)) {
		registry := canonicalKey(key)
		hasHelper := cmp.Or(file.CredentialHelpers[registry], file.CredentialsStore) != ""
		if isSettled[registry] {
			continue
		}
		isDockerHub := registry == authn.DefaultAuthKey
		if hasHelper && !isDockerHub && !isNamed(registry) {
			continue
		}
		isSettled[registry] = true
		c, err := file.GetAuthConfig(registry)
		if err != nil {
			errs = append(errs, fmt.Errorf("read the login for %s: %w", registry, err))
		} else if lent := loginFromConfig(c); lent != (login{}) {
			maps.DeleteFunc(all.Auths, func(other string, _ login) bool { return canonicalKey(other) == registry })
			all.Auths[registry] = lent
		}
	}
	text, err := json.Marshal(all)
	if err != nil {
		return s.Config(), err
	}
	return text, errors.Join(errs...)
}

// canonicalKey normalizes a registry's key in a config.json to the key that docker uses to look the
// registry up.
func canonicalKey(key string) string {
	host := credentials.ConvertToHostname(key)
	if host == name.DefaultRegistry || host == "docker.io" {
		return authn.DefaultAuthKey
	}
	return host
}

func loginFromConfig(c types.AuthConfig) login {
	l := login{IdentityToken: c.IdentityToken, RegistryToken: c.RegistryToken}
	if c.Username != "" {
		l.Auth = base64.StdEncoding.EncodeToString([]byte(c.Username + ":" + c.Password))
	}
	return l
}
