package offers

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"os"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// A file ends with its trailer: a storedOffer as JSON, then that text's length and CRC-32 (four bytes each,
// little-endian), then magic, which has the format's version.
const (
	magic        = "weir offer 1\n"
	footerBytes  = 8 + len(magic)
	maxTextBytes = 4 << 20 // a manifest has less than 1 MiB
)

var errNoOffer = errors.New("the file is incomplete or damaged, or of another release")

// storedOffer is an Offer whose messages are marshalled, so that they keep all their fields.
type storedOffer struct {
	Cluster      string `json:"cluster"`
	Job          uint64 `json:"job"`
	Lease        uint64 `json:"lease"`
	Manifest     []byte `json:"manifest"`
	Exit         []byte `json:"exit"`
	Result       []byte `json:"result"`
	IsDeployment bool   `json:"is_deployment"`
}

func encodeTrailer(o *Offer) ([]byte, error) {
	manifest, manifestErr := proto.Marshal(o.Manifest)
	exit, exitErr := proto.Marshal(o.Exit)
	result, resultErr := proto.Marshal(o.Result)
	text, err := json.Marshal(storedOffer{o.Cluster, o.Job, o.Lease, manifest, exit, result, o.IsDeployment})
	if err = errors.Join(manifestErr, exitErr, resultErr, err); err != nil {
		return nil, err
	}
	footer := binary.LittleEndian.AppendUint32(nil, uint32(len(text)))
	footer = binary.LittleEndian.AppendUint32(footer, crc32.ChecksumIEEE(text))
	return append(append(text, footer...), magic...), nil
}

func readTrailer(file *os.File) (*Offer, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	footer := make([]byte, footerBytes)
	end := info.Size() - int64(footerBytes)
	if _, err := file.ReadAt(footer, end); err != nil || string(footer[8:]) != magic {
		return nil, errNoOffer
	}
	text := make([]byte, min(binary.LittleEndian.Uint32(footer), maxTextBytes))
	if _, err := file.ReadAt(text, end-int64(len(text))); err != nil || crc32.ChecksumIEEE(text) != binary.LittleEndian.Uint32(footer[4:]) {
		return nil, errNoOffer
	}
	var stored storedOffer
	if err := json.Unmarshal(text, &stored); err != nil {
		return nil, err
	}
	o := &Offer{
		Cluster: stored.Cluster, Job: stored.Job, Lease: stored.Lease, IsDeployment: stored.IsDeployment,
		Exit: new(pb.Outcome), Result: new(pb.Outcome),
	}
	if len(stored.Manifest) > 0 {
		o.Manifest = new(pb.Manifest)
		err = proto.Unmarshal(stored.Manifest, o.Manifest)
	}
	return o, errors.Join(err, proto.Unmarshal(stored.Exit, o.Exit), proto.Unmarshal(stored.Result, o.Result))
}
