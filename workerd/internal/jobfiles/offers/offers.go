// Package offers keeps an attempt's packed artifacts on the worker's disk until the cluster has its result, so
// that the worker can offer them after a lost lease or a restart. It syncs nothing: what a power cut has damaged
// fails its checks. docs/design/bundles.md describes the design.
package offers

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// Offer is what a worker needs to store an attempt's artifacts, and to report its result afterwards.
type Offer struct {
	Cluster    string
	Job, Lease uint64
	Manifest   *pb.Manifest // nil: nothing has matched

	Exit         *pb.Outcome // how the build has ended, without regard to its artifacts
	Result       *pb.Outcome // the attempt's outcome once the artifacts are stored
	IsDeployment bool        // the job is not repeated after its command has succeeded
}

// Dir has a file for each lease, with the artifacts' pieces and then their Offer.
type Dir struct{ path string }

// NewDir returns the Dir at a path, which is made when a job needs it.
func NewDir(path string) *Dir { return &Dir{path} }

func (d *Dir) pathOf(lease uint64) string {
	return filepath.Join(d.path, strconv.FormatUint(lease, 10))
}

// CreateFile returns the empty file into which a lease's artifacts are packed. The caller closes it.
func (d *Dir) CreateFile(lease uint64) (*os.File, error) { return d.openForWriting(lease, os.O_TRUNC) }

func (d *Dir) openForWriting(lease uint64, flags int) (*os.File, error) {
	for _, dir := range []string{filepath.Dir(d.path), d.path} {
		if err := owndir.Make(dir, 0o700); err != nil {
			return nil, err
		}
	}
	return osfile.OpenFile(d.pathOf(lease), os.O_RDWR|os.O_CREATE|flags, 0o600)
}

// WriteOffer stores an offer after its pieces, in place of any earlier one.
func (d *Dir) WriteOffer(o *Offer) error {
	trailer, err := encodeTrailer(o)
	if err != nil {
		return err
	}
	file, err := d.openForWriting(o.Lease, 0)
	if err != nil {
		return err
	}
	start := bundle.StoredBytes(o.Manifest)
	if _, err = file.WriteAt(trailer, start); err == nil {
		err = file.Truncate(start + int64(len(trailer)))
	}
	return errors.Join(err, file.Close())
}

// ListLeases returns the leases that have a file.
func (d *Dir) ListLeases() (leases []uint64, err error) {
	entries, err := os.ReadDir(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if lease, err := strconv.ParseUint(e.Name(), 10, 64); err == nil && e.Type().IsRegular() {
			leases = append(leases, lease)
		}
	}
	return leases, err
}

// ReadOffer returns the offer in a lease's file. There is none if the packing was interrupted.
func (d *Dir) ReadOffer(lease uint64) (*Offer, error) {
	file, err := osfile.OpenFile(d.pathOf(lease), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	o, err := readTrailer(file)
	if err == nil && o.Lease != lease {
		return nil, fmt.Errorf("the file belongs to lease %d", o.Lease)
	}
	return o, err
}

// UsePieces checks an offer's pieces against its manifest, and then calls use.
func (d *Dir) UsePieces(ctx context.Context, o *Offer, use func(*bundle.Packed) error) error {
	file, err := osfile.OpenFile(d.pathOf(o.Lease), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	packed := bundle.NewPacked(o.Manifest, file)
	for i, piece := range o.Manifest.Pieces {
		sum := sha256.New()
		if _, err := io.Copy(sum, packed.Piece(i)); err != nil || ctx.Err() != nil {
			return errors.Join(err, context.Cause(ctx))
		}
		if !bytes.Equal(sum.Sum(nil), piece.Sha256) {
			return fmt.Errorf("piece %d in %s is damaged", i, file.Name())
		}
	}
	return use(packed)
}

// RemoveFile removes a lease's file, if there is one.
func (d *Dir) RemoveFile(lease uint64) error {
	if err := os.Remove(d.pathOf(lease)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
