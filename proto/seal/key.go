package seal

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// Key is a pool's key. It decrypts what was encrypted to its recipient. The zero Key decrypts
// nothing.
type Key struct {
	own *age.X25519Identity
}

// NewKey generates a key.
func NewKey() (Key, error) {
	//lint:ignore SA1019 released workers and clients know only X25519 keys
	own, err := age.GenerateX25519Identity()
	if err != nil {
		return Key{}, fmt.Errorf("make a pool's key: %w", err)
	}
	return Key{own}, nil
}

// ParseKey parses the text that Reveal returned. Its errors do not quote the text.
func ParseKey(text string) (Key, error) {
	own, err := age.ParseX25519Identity(text)
	if err != nil {
		return Key{}, errors.New("parse a pool's key: it is cut off or mistyped")
	}
	return Key{own}, nil
}

// Reveal returns the key's secret text: AGE-SECRET-KEY-1...
func (k Key) Reveal() string {
	if k.own == nil {
		return ""
	}
	return k.own.String()
}

// Recipient returns the public key, to which secrets are encrypted: age1...
func (k Key) Recipient() string {
	if k.own == nil {
		return ""
	}
	return k.own.Recipient().String()
}

// ID returns the fingerprint of the recipient.
func (k Key) ID() string {
	if k.own == nil {
		return ""
	}
	return KeyID(k.Recipient())
}

// String returns the key's id and hides the secret.
func (k Key) String() string { return k.ID() }

// GoString hides the secret.
func (k Key) GoString() string { return fmt.Sprintf("seal.Key(%s)", k.ID()) }

// Format hides the secret under every verb.
func (k Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, k.ID()) }

// MarshalText fails, so that a key never gets into JSON by accident.
func (k Key) MarshalText() ([]byte, error) {
	return nil, errors.New("encode a pool's key: secrets are not encoded; use Reveal where one is meant to leave the process")
}

func (k Key) ageIdentity() age.Identity { return k.own }

// keyIDBytes is how many bytes of a SHA-256 make a key id. It is enough that nobody can find
// another recipient with the same id.
const keyIDBytes = 16

// KeyID returns the fingerprint of a recipient: 32 hex digits.
func KeyID(recipient string) string {
	sum := sha256.Sum256([]byte(recipient))
	return hex.EncodeToString(sum[:keyIDBytes])
}

var validKeyID = lazyregexp.New(`^[0-9a-f]{32}$`)

// CheckKeyID refuses any text that KeyID could not have returned.
func CheckKeyID(id string) error {
	if !validKeyID.MatchString(id) {
		return fmt.Errorf("key id %.40q: want the 32 hex digits that weir pool create printed", id)
	}
	return nil
}

// CheckRecipient checks that secrets can be encrypted to a recipient.
func CheckRecipient(text string) error {
	_, err := parseRecipient(text)
	return err
}

func parseRecipient(text string) (age.Recipient, error) {
	if len(text) > maxRecipient {
		return nil, errors.New("the recipient for a pool's secrets is too long: want age1 and 58 more characters")
	}
	//lint:ignore SA1019 existing pools have X25519 keys
	to, err := age.ParseX25519Recipient(text)
	if err != nil {
		return nil, errors.New("the recipient for a pool's secrets is malformed: want age1... with a valid checksum")
	}
	return to, nil
}

const maxRecipient = 128
