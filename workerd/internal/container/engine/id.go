//go:build linux

package engine

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// ComputeID hashes everything that a result depends on into its id.
func ComputeID(kind string, of any) string {
	text, err := json.Marshal([]any{kind, 1, of}) // 1 is the version of the hashed format
	if err != nil {
		panic(fmt.Sprintf("engine: hash %T: %v", of, err)) // cannot happen: inputs are only strings and numbers
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// SignSecret returns an HMAC of a secret for use in an id. Ids are printed, and the plain hash of a
// short secret could be guessed.
func (e *Engine) SignSecret(value []byte) string {
	h := hmac.New(sha256.New, e.key)
	h.Write(value)
	return hex.EncodeToString(h.Sum(nil))
}
