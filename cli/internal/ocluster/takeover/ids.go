package takeover

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/mtls"
)

// IDs maps OCluster's object ids to weir capabilities.
type IDs struct {
	file    string
	Entries []Entry `json:"ids"`
}

// Entry is one of OCluster's capabilities.
type Entry struct {
	For  string `json:"for"`  // such as "client ci"
	Hash string `json:"hash"` // SHA-256 of OCluster's object id
	ID   string `json:"id"`   // the gateway's object id: a secret
}

// LoadIDs reads a file that Save wrote. A missing file counts as empty.
func LoadIDs(file string) (*IDs, error) {
	ids := &IDs{file: file}
	text, err := mtls.ReadSecret(file)
	if errors.Is(err, fs.ErrNotExist) {
		return ids, nil
	}
	if err == nil && json.Unmarshal(text, ids) != nil { // do not pass on Unmarshal's error, which could quote a secret
		err = errors.New("not a file written by weir ocluster import")
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return ids, nil
}

// Save writes the file, mode 0600, and makes its directory if that is missing.
func (ids *IDs) Save() error {
	// The gateway may run as another user, who must be able to enter the directory.
	if err := os.MkdirAll(filepath.Dir(ids.file), 0o755); err != nil {
		return err
	}
	text, err := json.MarshalIndent(ids, "", "  ")
	if err != nil {
		return err
	}
	file, err := osfile.FindTarget(ids.file)
	if err != nil {
		return err
	}
	return mtls.WriteSecret(file, append(text, '\n'))
}

// WorkerFile returns the path of the capability for a pool's weir workers, next to the ids file.
func (ids *IDs) WorkerFile(pool string) string {
	return filepath.Join(filepath.Dir(ids.file), "worker-"+pool+".cap")
}

// Table returns the gateway's object ids, keyed by the SHA-256 of OCluster's.
func (ids *IDs) Table() (map[[sha256.Size]byte]string, error) {
	table := map[[sha256.Size]byte]string{}
	for _, e := range ids.Entries {
		hash, err := hex.DecodeString(e.Hash)
		if err != nil || len(hash) != sha256.Size {
			return nil, fmt.Errorf("%s: the hash of %s is damaged", ids.file, e.For)
		}
		table[[sha256.Size]byte(hash)] = e.ID
	}
	return table, nil
}

func (ids *IDs) findEntry(what string) *Entry {
	for i := range ids.Entries {
		if ids.Entries[i].For == what {
			return &ids.Entries[i]
		}
	}
	return nil
}
