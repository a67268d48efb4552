// Package signins keeps sign-ins in the browsers' cookies, so that they outlast the process.
//
// A cookie is encrypted and authenticated with a key. The disk holds only that key and the ids of recent
// sign-outs, never a capability. Another key makes all cookies invalid.
package signins

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"time"
)

// IdleTimeout is how long a sign-in lasts after its cookie was last sealed.
const IdleTimeout = 7 * 24 * time.Hour

// SignIn is the content of a cookie.
type SignIn struct {
	ID       string `json:"id"`
	Secret   string `json:"secret"` // what the visitor signed in with
	Kind     string `json:"kind,omitempty"`
	Name     string `json:"name,omitempty"`
	SealedMs int64  `json:"sealed_ms"`
}

// Keeper seals and opens the cookies of one site. It is safe for concurrent use.
type Keeper struct {
	aead     cipher.AEAD
	site     []byte
	id       string
	signOuts signOutList
}

// InMemory returns a keeper whose sign-ins end with the process.
func InMemory(site string) *Keeper { return newKeeper([]byte(rand.Text()), site) }

func newKeeper(secret []byte, site string) *Keeper {
	key := sha256.Sum256(append([]byte("weir web sign-ins 1\x00"), secret...))
	block, _ := aes.NewCipher(key[:])              // cannot fail: the key has a valid size
	aead, _ := cipher.NewGCMWithRandomNonce(block) // cannot fail for an AES cipher
	id := sha256.Sum256(append(key[:], site...))
	return &Keeper{
		id:       hex.EncodeToString(id[:6]),
		aead:     aead,
		site:     []byte(site),
		signOuts: signOutList{signOutRecord: signOutRecord{Format: signOutFormat, At: map[string]int64{}}},
	}
}

// ID returns a short name that two keepers share only if they have the same key and site. It reveals nothing
// of the key.
func (k *Keeper) ID() string { return k.id }

// Seal returns the value of a cookie that is valid for IdleTimeout from now.
func (k *Keeper) Seal(s SignIn, now time.Time) string {
	s.SealedMs = now.UnixMilli()
	plain, _ := json.Marshal(s) // cannot fail: only strings and numbers
	return base64.RawStdEncoding.EncodeToString(k.aead.Seal(nil, nil, plain, k.site))
}

// Open returns the sign-in of a cookie, and false if the cookie is not this site's, is too old, or has been
// signed out.
func (k *Keeper) Open(cookie string, now time.Time) (s SignIn, ok bool) {
	sealed, err := base64.RawStdEncoding.DecodeString(cookie)
	if err != nil {
		return s, false
	}
	plain, err := k.aead.Open(nil, nil, sealed, k.site)
	if err != nil || json.Unmarshal(plain, &s) != nil {
		return SignIn{}, false
	}
	hasExpired := now.Sub(time.UnixMilli(s.SealedMs)) > IdleTimeout
	if hasExpired || k.signOuts.isSignedOut(s) {
		return SignIn{}, false
	}
	return s, true
}

// SignOut makes all cookies of a sign-in invalid. If it returns an error, the sign-out may not have
// been saved, and then lasts only until the process ends.
func (k *Keeper) SignOut(id string, now time.Time) error { return k.signOuts.recordSignOut(id, now) }

// Reload reads the sign-outs recorded by other processes that use the same key file.
func (k *Keeper) Reload() error { return k.signOuts.reloadFiles() }
