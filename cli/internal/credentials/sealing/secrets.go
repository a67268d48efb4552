package sealing

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// Secrets holds the command-line options that specify a job's secrets.
type Secrets struct {
	Files     []string // each in the form ID:FILE, or the name of a variable
	Variables []string // names of variables that the command gets as variables too
	Key       string   // id of the pool's key to trust; if empty, the id in the capability is used
}

// SortedIDs returns the ids of the secrets, without reading them.
func (s *Secrets) SortedIDs() (ids []string) {
	for _, text := range s.Files {
		id, _, _ := strings.Cut(text, ":")
		ids = append(ids, id)
	}
	ids = append(ids, s.Variables...)
	slices.Sort(ids)
	return ids
}

// SortedVariables returns the value of JobSpec.SecretEnv. Its error leaves out a name that is not set, which
// may be a pasted secret.
func (s *Secrets) SortedVariables() ([]string, error) {
	for i, name := range s.Variables {
		if _, isSet := os.LookupEnv(name); !isSet {
			return nil, cmdenv.UsageError("--secret-env number %d names no variable that is set: "+
				"want the name of an exported variable, without $ or a value", i+1)
		}
	}
	return slices.Sorted(slices.Values(s.Variables)), nil
}

// ReadsStdin reports whether standard input holds a secret.
func (s *Secrets) ReadsStdin() bool {
	return slices.ContainsFunc(s.Files, func(text string) bool { return strings.HasSuffix(text, ":-") })
}

// Read reads the secrets' values.
func (s *Secrets) Read(e *cmdenv.Env) (map[string][]byte, error) {
	if s.Key != "" {
		if err := seal.CheckKeyID(s.Key); err != nil {
			return nil, cmdenv.UsageError("--pool-key: %w", err)
		}
	}
	secrets := map[string][]byte{}
	for i, text := range s.Files {
		id, value, err := readSecret(e, text, i)
		if err != nil {
			return nil, err
		}
		if _, twice := secrets[id]; twice {
			return nil, cmdenv.UsageError("--secret %s is given twice", id)
		}
		secrets[id] = value
	}
	names, err := s.SortedVariables()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, twice := secrets[name]; twice {
			return nil, cmdenv.UsageError("the secret %s is given twice: one --secret-env gives both a variable and a file", name)
		}
		secrets[name] = []byte(os.Getenv(name))
	}
	if err := seal.Check(secrets); err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	return secrets, nil
}

// readSecret reads the secret that the --secret with the given index names.
func readSecret(e *cmdenv.Env, text string, index int) (id string, value []byte, err error) {
	id, file, hasFile := strings.Cut(text, ":")
	if !hasFile {
		value, err = ReadVariable(id, index)
		return id, value, err
	}
	if file == "" {
		return "", nil, cmdenv.UsageError("--secret: want ID:FILE, or the name of a variable")
	}
	if err := seal.CheckID(id); err != nil {
		return "", nil, cmdenv.UsageError("--secret: %w", err)
	}
	if value, err = ReadFile(e, file); err != nil {
		return "", nil, cmdenv.UsageError("read the secret %s: %w", id, err)
	}
	return id, value, nil
}

// ReadVariable reads the variable that the --secret with the given index names. Its error leaves out
// the name, which may be a pasted secret.
func ReadVariable(name string, index int) ([]byte, error) {
	value, isSet := os.LookupEnv(name)
	if !isSet {
		return nil, cmdenv.UsageError("--secret number %d names no variable that is set: "+
			"want ID:FILE, or the name of an exported variable without $", index+1)
	}
	return []byte(value), nil
}

// ReadFile reads one secret; the file - is standard input.
func ReadFile(e *cmdenv.Env, file string) ([]byte, error) {
	from := e.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		from = f
	}
	value, err := io.ReadAll(io.LimitReader(from, seal.MaxBytes+1))
	if err == nil && len(value) > seal.MaxBytes {
		err = fmt.Errorf("%s is larger than %d bytes", file, seal.MaxBytes)
	}
	return value, err
}

// CheckUsed returns an error unless the given secrets are exactly those whose ids are in uses. The
// Docker configuration is always allowed. uses is nil for jobs without a build spec that lists its
// secrets, and then nothing is checked.
func CheckUsed(uses []string, secrets map[string][]byte) error {
	if uses == nil {
		return nil
	}
	for _, id := range uses {
		if _, ok := secrets[id]; !ok {
			return cmdenv.UsageError("the spec needs secret %s: add --secret %s:FILE", id, id)
		}
	}
	for id := range secrets {
		if id != seal.DockerConfig && !slices.Contains(uses, id) {
			return cmdenv.UsageError("--secret %s: the spec uses no secret with this id", id)
		}
	}
	return nil
}

// Seal encrypts the secrets to the pool's key and adds them to the request. It gets the key from
// the cluster, but fails unless the key's id matches the capability or --pool-key.
func (s *Secrets) Seal(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, secrets map[string][]byte) error {
	if len(secrets) == 0 {
		return nil
	}
	card, err := e.LoadCapability()
	if err != nil {
		return err
	}
	p, err := cl.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: req.Pool})
	if err != nil {
		return fmt.Errorf("get the key of pool %s: %w", req.Pool, err)
	}
	recipient := p.Config.GetRecipient()
	if recipient == "" {
		return cmdenv.UsageError("pool %s has no key to encrypt secrets to: ask its operator to make one with `weir pool rotate-key`", req.Pool)
	}
	if err := s.checkKeyTrusted(card, req.Pool, seal.KeyID(recipient)); err != nil {
		return err
	}
	return seal.Seal(recipient, req.Pool, req.Spec, secrets)
}

// checkKeyTrusted compares the key that the cluster names with the one in the capability or in
// --pool-key. A compromised node could name its own key.
func (s *Secrets) checkKeyTrusted(card capability.Capability, pool, key string) error {
	var known []string
	if s.Key != "" {
		known = []string{s.Key}
	} else {
		for _, p := range capfile.PinsIn(card) {
			if p.Pool == pool {
				known = append(known, p.Key)
			}
		}
	}
	switch {
	case slices.Contains(known, key):
		return nil
	case len(known) == 0:
		return cmdenv.UsageError("the capability has no key id for the secrets of pool %s, "+
			"and weir does not trust the cluster alone. Nothing was sent.\n"+
			"The cluster says %s. Ask the pool's operator whether that is right, then add it: "+
			"weir cap derive CAPABILITY --pool-key %s=%s --file NEW", pool, key, pool, key)
	}
	return cmdenv.UsageError("the cluster names key %s for the secrets of pool %s, but the capability trusts %s. Nothing was sent.\n"+
		"Either the key was rotated or a node is compromised. Ask the pool's operator, "+
		"who must rotate the key again if a restore has brought an old one back. If the cluster's key is right, add it: "+
		"weir cap derive CAPABILITY --pool-key %s=%s --file NEW",
		key, pool, strings.Join(known, ", "), pool, key)
}
