// Package gossipkey makes, reads and names the keys with which nodes encrypt gossip. Its errors
// never contain a key.
package gossipkey

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// Size is the length of a key in bytes.
const Size = 32

// Create writes a new key to a file. The error wraps fs.ErrExist if the file exists.
func Create(path string) error {
	key := make([]byte, Size)
	rand.Read(key)
	return mtls.CreateSecret(path, []byte(base64.StdEncoding.EncodeToString(key)+"\n"))
}

// Parse decodes text, the content of a key file. path is used only in errors.
func Parse(path string, text []byte) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(textfile.String(text)))
	if err != nil || len(key) != Size {
		return nil, fmt.Errorf("gossip key %s is not %d bytes in base64: copy it from another node of the cluster", path, Size)
	}
	return key, nil
}

// ID returns a short hash that identifies a key without revealing it.
func ID(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:6])
}
