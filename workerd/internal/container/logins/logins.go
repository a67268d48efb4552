// Package logins reads the registry credentials that a job supplies, in the format of `docker login`.
//
// It uses only the credentials in such a file, and no error quotes them. It ignores credential
// helpers and proxies: otherwise a job could make the worker run programs, or send its requests
// through another host. The worker's own configuration may have helpers.
package logins

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

// Secret is the id of the secret that holds a config.json of the docker program. Its credentials
// are used to pull base images, to push, and for caches.
const Secret = seal.DockerConfig

// Set holds the credentials of one job. A nil Set has none.
type Set struct {
	config []byte
	store  credentials.Store
	values [][]byte
	stores credentialStores

	hasWorkerLogins bool
}

var _ authn.Keychain = (*Set)(nil)

// credentialStores names the programs that keep credentials on the machine where the file was written.
type credentialStores struct {
	Default    string            `json:"credsStore"`
	ByRegistry map[string]string `json:"credHelpers"`
}

// login has the credentials for one registry.
type login struct {
	Auth          string `json:"auth,omitempty"`
	Username      string `json:"username,omitempty"`
	Password      string `json:"password,omitempty"`
	IdentityToken string `json:"identitytoken,omitempty"`
	RegistryToken string `json:"registrytoken,omitempty"`
}

// Of reads the credentials from a job's secrets. It returns nil if there are none.
func Of(secrets map[string][]byte) (*Set, error) {
	text, ok := secrets[Secret]
	if !ok {
		return nil, nil
	}
	var c struct {
		Auths map[string]login `json:"auths"`
	}
	s := &Set{}
	err := json.Unmarshal([]byte(textfile.String(text)), &c)
	if err == nil {
		_ = json.Unmarshal([]byte(textfile.String(text)), &s.stores) // the store names are only used in error messages
	}
	namesStore := s.stores.Default != "" || len(s.stores.ByRegistry) > 0
	if err == nil && len(c.Auths) == 0 && namesStore {
		return nil, fmt.Errorf(
			"the secret %s has no credentials, because Docker keeps them in a credential store (credsStore or credHelpers): %s",
			Secret, loginAdvice)
	}
	if err == nil && len(c.Auths) > 0 {
		err = s.loadConfig(c)
	}
	if err != nil || len(c.Auths) == 0 { // Leave err out of the message: it could quote a credential.
		return nil, fmt.Errorf(
			"the secret %s must be a config.json with credentials under auths, "+
				"as docker login writes it when no credential helper is configured", Secret)
	}
	for _, l := range c.Auths {
		s.addMaskedValues(l)
	}
	return s, nil
}

// WithWorkerLogins returns s unchanged unless isAllowed is true. Then it returns a copy that also
// lets the job use the worker's own registry logins, which the worker limits to some clients.
func (s *Set) WithWorkerLogins(isAllowed bool) *Set {
	if !isAllowed {
		return s
	}
	with := *cmp.Or(s, &Set{})
	with.hasWorkerLogins = true
	return &with
}

// HasWorkerLogins reports whether the job may use the worker's own registry logins where the worker
// limits them to some clients.
func (s *Set) HasWorkerLogins() bool { return s != nil && s.hasWorkerLogins }

// hasFile reports whether the job has supplied credentials.
func (s *Set) hasFile() bool { return s != nil && s.store != nil }

// loadConfig initializes the set from of, a Docker configuration that contains only credentials.
func (s *Set) loadConfig(of any) (err error) {
	if s.config, err = json.Marshal(of); err != nil {
		return err
	}
	file, err := config.LoadFromReader(bytes.NewReader(s.config))
	if err != nil {
		return err
	}
	s.store = credentials.NewFileStore(file)
	return nil
}

func (s *Set) addMaskedValues(l login) {
	values := []string{l.Auth, l.Password, l.IdentityToken, l.RegistryToken}
	if pair, err := base64.StdEncoding.DecodeString(l.Auth); err == nil {
		_, password, _ := strings.Cut(string(pair), ":")
		values = append(values, password)
	}
	for _, v := range values {
		if v != "" {
			s.values = append(s.values, []byte(v))
		}
	}
}

// Config returns a config.json that has only the credentials.
func (s *Set) Config() []byte {
	if !s.hasFile() {
		return []byte(`{"auths":{}}`)
	}
	return s.config
}

// Values returns the passwords and tokens that must be masked in logs.
func (s *Set) Values() [][]byte {
	if s == nil {
		return nil
	}
	return s.values
}

// Mask masks the credentials in a text.
func (s *Set) Mask(text string) string { return mask.String(text, s.Values()...) }

// Resolve implements authn.Keychain. It prefers credentials for the repository to those for the
// whole registry.
func (s *Set) Resolve(of authn.Resource) (authn.Authenticator, error) {
	if !s.hasFile() {
		return authn.Anonymous, nil
	}
	keys := []string{of.String(), of.RegistryStr()}
	if of.RegistryStr() == name.DefaultRegistry {
		keys = append(keys, authn.DefaultAuthKey, "docker.io")
	}
	for _, key := range keys {
		c, err := s.store.Get(key)
		if err != nil {
			return nil, fmt.Errorf("look for credentials for %s: %w", key, err)
		}
		c.ServerAddress = ""
		if c != (types.AuthConfig{}) {
			return authn.FromConfig(authn.AuthConfig{Username: c.Username, Password: c.Password, Auth: c.Auth,
				IdentityToken: c.IdentityToken, RegistryToken: c.RegistryToken}), nil
		}
	}
	return authn.Anonymous, nil
}

// Knows reports whether there are credentials for a repository.
func (s *Set) Knows(of authn.Resource) bool {
	a, err := s.Resolve(of)
	return err != nil || a != authn.Anonymous
}

const loginAdvice = `send a config.json of the form {"auths":{"REGISTRY":{"username":"...","password":"..."}}}`

// HasOwnLogin reports whether the job's file has credentials for a repository.
func (s *Set) HasOwnLogin(of authn.Resource) bool { return s.hasFile() && s.Knows(of) }

// ExplainMissing explains why the job's file has no credentials for a repository, and what to do. It
// returns "" if the file has some, or if the job has no file.
func (s *Set) ExplainMissing(of authn.Resource) string {
	if !s.hasFile() || s.Knows(of) {
		return ""
	}
	registry := of.RegistryStr()
	missing := fmt.Sprintf("the secret %s has no credentials for %s", Secret, registry)
	if registry == name.DefaultRegistry {
		registry = authn.DefaultAuthKey
	}
	if store := cmp.Or(s.stores.ByRegistry[registry], s.stores.Default); store != "" {
		missing += fmt.Sprintf(", because Docker keeps them in the credential store %.40q, which workers cannot use", store)
	}
	return missing + ": " + loginAdvice
}
