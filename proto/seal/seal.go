// Package seal encrypts a job's secrets to the age key of a pool (filippo.io/age), so that only
// the pool's workers can decrypt them.
//
// The encrypted secrets are called a box. A box is bound to its pool and job: nobody, not even
// a node, can use it in another job. A Key that is printed, logged or formatted shows nothing
// secret, and errors quote no secret.
//
// The package does not decide who may have a key, or which recipient is the right one. Clients
// compare the recipient's id with one from a trusted source.
package seal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// Limits on a job's secrets.
const (
	MaxSecrets = 32
	MaxBytes   = 64 << 10        // all ids and values together
	MaxBox     = MaxBytes + 8192 // the largest size of the encrypted secrets
	MaxID      = 63
)

// Errors of Open.
var (
	ErrNoKey    = errors.New("this worker has no key that decrypts them")
	ErrOtherJob = errors.New("the secrets were encrypted for another job: " +
		"somebody has changed this job, or copied its secrets from another one")
)

var validID = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$`)

// CheckID checks a secret's id, which is also a file name.
func CheckID(id string) error {
	if !validID.MatchString(id) {
		return fmt.Errorf("secret id %.70q: want 1 to %d of A-Z a-z 0-9 . _ -, beginning and ending with a letter or digit", id, MaxID)
	}
	return nil
}

// Check refuses secrets that no job may have.
func Check(secrets map[string][]byte) error {
	if len(secrets) > MaxSecrets {
		return fmt.Errorf("%d secrets, at most %d are allowed", len(secrets), MaxSecrets)
	}
	size := 0
	for id, value := range secrets {
		if err := CheckID(id); err != nil {
			return err
		}
		if len(value) == 0 {
			return fmt.Errorf("secret %s is empty", id)
		}
		size += len(id) + len(value)
	}
	if size > MaxBytes {
		return fmt.Errorf("the secrets have %d bytes together, at most %d are allowed: "+
			"encrypt larger data yourself, and give the job only its key", size, MaxBytes)
	}
	return nil
}

// Seal encrypts secrets for a pool, and adds them to a job. The job's other fields must not
// change afterwards.
func Seal(recipient, pool string, spec *pb.JobSpec, secrets map[string][]byte) error {
	if err := Check(secrets); err != nil {
		return err
	}
	to, err := parseRecipient(recipient)
	if err != nil {
		return err
	}
	sealed := &pb.SealedSecrets{Key: KeyID(recipient)}
	set := &pb.SecretSet{}
	for id, value := range secrets {
		sealed.Ids = append(sealed.Ids, id)
		set.Secrets = append(set.Secrets, &pb.Secret{Id: id, Value: value})
	}
	slices.Sort(sealed.Ids)
	slices.SortFunc(set.Secrets, func(a, b *pb.Secret) int { return cmp.Compare(a.Id, b.Id) })
	spec.Sealed = sealed
	for i, hash := range spec.GetGit().GetCommits() {
		// The cluster stores commits in lower case, and cannot change them once the job is sealed.
		spec.Git.Commits[i] = strings.ToLower(hash)
	}
	if set.JobSha256, err = specDigest(pool, spec); err != nil {
		return fmt.Errorf("encrypt secrets: %w", err)
	}
	if sealed.Box, err = encryptSecrets(to, set); err != nil {
		return fmt.Errorf("encrypt secrets: %w", err)
	}
	return nil
}

func encryptSecrets(to age.Recipient, set *pb.SecretSet) ([]byte, error) {
	plain, err := proto.Marshal(set)
	if err != nil {
		return nil, err
	}
	var box bytes.Buffer
	w, err := age.Encrypt(&box, to)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(plain); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return box.Bytes(), nil
}

// Open decrypts a job's secrets on a worker. The box may have come separately from spec.
func Open(keys []Key, pool string, spec *pb.JobSpec, box []byte) (map[string][]byte, error) {
	sealed := spec.GetSealed()
	at := slices.IndexFunc(keys, func(k Key) bool { return k.ID() == sealed.GetKey() })
	if at < 0 {
		return nil, ErrNoKey
	}
	set, err := decryptSecrets(keys[at], box)
	if err != nil {
		return nil, err
	}
	want, err := specDigest(pool, spec)
	if err != nil {
		return nil, err
	}
	if subtle.ConstantTimeCompare(want, set.JobSha256) != 1 {
		return nil, ErrOtherJob
	}
	secrets := make(map[string][]byte, len(set.Secrets))
	for _, s := range set.Secrets {
		secrets[s.Id] = s.Value
	}
	return secrets, Check(secrets)
}

func decryptSecrets(k Key, box []byte) (*pb.SecretSet, error) {
	r, err := age.Decrypt(bytes.NewReader(box), k.ageIdentity())
	if err != nil {
		return nil, fmt.Errorf("%w: they are damaged, or name the wrong key", ErrNoKey)
	}
	plain, err := io.ReadAll(io.LimitReader(r, 2*MaxBytes))
	if err != nil {
		return nil, errors.New("the encrypted secrets are damaged")
	}
	set := &pb.SecretSet{}
	if err := proto.Unmarshal(plain, set); err != nil {
		return nil, errors.New("the encrypted data does not contain a job's secrets")
	}
	return set, nil
}

// specDigest returns a hash of the pool and of everything in the job except the box.
func specDigest(pool string, spec *pb.JobSpec) ([]byte, error) {
	bare, err := proto.MarshalOptions{Deterministic: true}.Marshal(WithoutBox(spec))
	if err != nil {
		return nil, err
	}
	h := sha256.New()
	fmt.Fprintf(h, "weir sealed secrets 1\n%d %s\n", len(pool), pool)
	h.Write(bare)
	return h.Sum(nil), nil
}

// WithoutBox returns spec without its encrypted secrets.
func WithoutBox(spec *pb.JobSpec) *pb.JobSpec {
	if len(spec.GetSealed().GetBox()) == 0 {
		return spec
	}
	bare := proto.CloneOf(spec)
	bare.Sealed.Box = nil
	return bare
}
