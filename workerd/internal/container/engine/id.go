//go:build linux

package engine

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// ComputeID hashes everything that a result depends on into its id.
func ComputeID(kind string, of any) string {
	sum := sha256.Sum256(encodeInput(kind, of))
	return hex.EncodeToString(sum[:])
}

// ComputeIDWithEncoded is ComputeID for a struct whose last field is large, and is given apart as JSON. That
// field must be nil.
func ComputeIDWithEncoded(kind string, of any, lastField []byte) string {
	const end = "}]"
	start, ok := bytes.CutSuffix(encodeInput(kind, of), []byte("null"+end))
	if !ok {
		panic(fmt.Sprintf("engine: hash %T: its last field is not nil", of))
	}
	sum := sha256.New()
	sum.Write(start)
	sum.Write(lastField)
	sum.Write([]byte(end))
	return hex.EncodeToString(sum.Sum(nil))
}

func encodeInput(kind string, of any) []byte {
	text, err := json.Marshal([]any{kind, 1, of}) // 1 is the version of the hashed format
	if err != nil {
		panic(fmt.Sprintf("engine: hash %T: %v", of, err)) // cannot happen: inputs are only strings and numbers
	}
	return text
}

// SignSecret returns an HMAC of a secret for use in an id. Ids are printed, and the plain hash of a
// short secret could be guessed.
func (e *Engine) SignSecret(value []byte) string {
	h := hmac.New(sha256.New, e.key)
	h.Write(value)
	return hex.EncodeToString(h.Sum(nil))
}
