package raftnode

import (
	"fmt"
	"os"

	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/proto/gossipkey"
)

// WriteGossipKey makes the key that all nodes of a cluster share. It does not overwrite a file.
func WriteGossipKey(path string) error { return gossipkey.Create(path) }

// ReadGossipKey reads a key. It refuses a file that others can read, except its group, since
// secrets are often mounted that way.
func ReadGossipKey(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, explainDisk("read gossip key", path, err)
	}
	if info.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("gossip key %s can be read by others (mode %04o): run chmod 600 %s, or mount it with mode 0440", path, info.Mode().Perm(), path)
	}
	text, err := smallfile.Read(path)
	if err != nil {
		return nil, explainDisk("read gossip key", path, err)
	}
	return gossipkey.Parse(path, text)
}
