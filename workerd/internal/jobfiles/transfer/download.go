package transfer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer/pieces"
)

// electionTimeout is how long a transfer keeps retrying while no node answers. It is longer than an
// election.
const electionTimeout = 20 * time.Second

// ErrFilesAway means that the job's source or an input cannot be read now, but may come back. The worker
// hands the job back, and the leader keeps it waiting.
var ErrFilesAway = errors.New("the job must wait for its files")

// HasUpload reports whether the job's source is an uploaded directory.
func (a *Attempt) HasUpload() bool { return a != nil && a.grant.Files.GetSource() != "" }

// HasUploadTimes reports whether the upload carries file times, so that the unpacked files can keep
// the order of modification that they had on the client.
func (a *Attempt) HasUploadTimes() bool {
	return a.HasUpload() && (a.grant.Files.UploadDetails != "" || a.grant.Spec.GetLayers() != nil)
}

// HasInputs reports whether the job starts from the artifacts of other jobs.
func (a *Attempt) HasInputs() bool { return a != nil && len(a.grant.Files.GetInputs()) > 0 }

// digestList has the digests of unpacked files, by name.
type digestList map[string][]byte

func (d digestList) addDigest(name string, sum [sha256.Size]byte) { d[name] = sum[:] }

// describeEntry returns the filetimes.Source for an entry that was unpacked into the directory dir
// of the checkout.
func (d digestList) describeEntry(e bundle.Entry, dir string, origin filetimes.Origin, order int64) filetimes.Source {
	s := filetimes.Source{Name: path.Join(dir, e.Name), Mode: e.Mode, Digest: d[e.Name], Origin: origin, Order: order}
	switch e.Type {
	case bundle.Dir:
		s.Mode = fs.ModeDir
	case bundle.Symlink:
		sum := sha256.Sum256([]byte(e.Link))
		s.Mode = fs.ModeSymlink
		s.Digest = sum[:]
	case bundle.HardLink:
		s.Digest = d[e.Link]
		s.SameFile = path.Join(dir, e.Link)
	}
	return s
}

// UnpackInputs unpacks the job's inputs over its working directory. owner may be nil. If the job
// has caches, it adds the files to sources, to be dated later. Otherwise the files keep their own
// times, and newest is the latest of these times that is not in the future.
func (a *Attempt) UnpackInputs(
	ctx context.Context,
	into jobtree.Tree,
	owner *bundle.Owner,
	sources *filetimes.Sources,
	log io.Writer,
) (newest int64, err error) {
	if !a.HasInputs() {
		return 0, nil
	}
	if jobtree.IsInGit(into.Dir) {
		return 0, jobfault.Failed("inputs cannot be unpacked into .git: choose another --dir")
	}
	a.inputFiles = map[string]bool{}
	for i, id := range a.grant.Files.Inputs {
		what := fmt.Sprintf("the artifacts of job %d", a.grant.Spec.Inputs[i])
		options := bundle.UnpackOptions{KeepOutsideLinks: true, RefuseGit: true, Owner: owner}
		digests := digestList{}
		if a.hasCaches() {
			options.Digested = digests.addDigest
		}
		entries, isMarked, err := a.unpackNeeded(ctx, id, what, into, options, log)
		if err != nil {
			return 0, err
		}
		if isMarked {
			a.markedInputs = append(a.markedInputs, a.grant.Spec.Inputs[i])
		}
		for _, e := range entries {
			source := digests.describeEntry(e, into.WorkingDir(), filetimes.Input, e.ModTime.UnixNano())
			if a.grant.Spec.GetCiRun().GetReturnsChanges() {
				a.inputNames = append(a.inputNames, source.Name)
			}
			if strings.HasSuffix(e.Name, ".xml") {
				a.inputFiles[source.Name] = true
			}
			if a.hasCaches() {
				sources.Add(source)
				continue
			}
			sources.Remove(source.Name)
			if e.ModTime.Before(time.Now()) {
				newest = max(newest, source.Order)
			}
		}
	}
	return newest, nil
}

// ListInputs returns the names in the checkout that the inputs of a CI step have written.
func (a *Attempt) ListInputs() []string { return a.inputNames }

// unpackNeeded unpacks a bundle without which the job cannot run, and returns its entries. isMarked
// means that its test reports have a secret.
func (a *Attempt) unpackNeeded(
	ctx context.Context, id, what string, into jobtree.Tree, options bundle.UnpackOptions, log io.Writer,
) (entries []bundle.Entry, isMarked bool, err error) {
	root, err := nofollow.OpenRoot(into.Root, into.Dir)
	if err != nil {
		return nil, false, fmt.Errorf("unpack %s: %w", what, err)
	}
	defer root.Close()
	err = a.readNeeded(ctx, id, what, log, func(ctx context.Context, reader *bundle.Reader) error {
		unpacked, err := reader.Unpack(ctx, root, options)
		if err != nil {
			return err
		}
		logline.Write(log, logtext.Unpacked+"%s: %s", what, logline.DescribeSize(unpacked.Files, unpacked.Bytes))
		isMarked = reader.HasSecretInReports()
		entries, err = reader.Entries(ctx)
		return err
	})
	return entries, isMarked, err
}

// readNeeded reads a bundle without which the job cannot run.
func (a *Attempt) readNeeded(ctx context.Context, id, what string, log io.Writer, read func(context.Context, *bundle.Reader) error) error {
	return a.downloadNeeded(ctx, what, log, func(ctx context.Context, cluster Cluster) error {
		reader, record, err := a.openBundle(ctx, cluster, id)
		if err == nil {
			err = read(ctx, reader)
		}
		if err == nil {
			a.CountDownload(record)
		}
		return err
	})
}

// smallSourceBytes is the size up to which a source is not worth keeping: it comes with its record.
const smallSourceBytes = 64 << 10

// openBundle asks the cluster for a bundle. That also checks the job's right to pieces that this worker has kept.
func (a *Attempt) openBundle(ctx context.Context, cluster Cluster, id string) (*bundle.Reader, *pb.Bundle, error) {
	reader, record, err := cluster.OpenBundle(ctx, a.describeLookup(id))
	if err == nil && record.Kind == pb.BundleKind_BUNDLE_SOURCE && bundle.StoredBytes(record.Manifest) > smallSourceBytes {
		reader.WrapFetch(func(fetch bundle.FetchFunc) bundle.FetchFunc { return a.openKept(record, fetch).Fetch })
	}
	return reader, record, err
}

func (a *Attempt) describeLookup(id string) *pb.FindBundleRequest {
	return &pb.FindBundleRequest{By: &pb.FindBundleRequest_Id{Id: id}, Proof: a.grant.Proof}
}

func (a *Attempt) openKept(source *pb.Bundle, fetch bundle.FetchFunc) pieces.Bundle {
	return a.manager.pieces.Open(stablefmt.Sprintf("%q %q %q", a.grant.Cluster, source.Pool, source.Client), source.Manifest, fetch)
}

// downloadNeeded calls try again while the cluster is away, and says whose fault a failure is.
func (a *Attempt) downloadNeeded(ctx context.Context, what string, log io.Writer, try func(context.Context, Cluster) error) error {
	defer phase.Begin(ctx, phase.Downloading)()
	return outage.Waiter{Known: true}.Do(ctx, log, func(ctx context.Context) error {
		return a.WithCluster(electionTimeout, func(cluster Cluster) error {
			switch err := try(ctx, cluster); {
			case err == nil || ctx.Err() != nil:
				return err
			case client.Reason(err) == reason.FilesAway:
				return fmt.Errorf("%w: %s", ErrFilesAway, client.Message(err))
			case errors.Is(err, errLostDonor):
				return err
			case client.Reason(err) == reason.Expired:
				return jobfault.Failed("could not get %s: %s", what, client.Message(err))
			case IsOutage(err):
				return &outage.Error{Service: "the cluster's file store", Err: errors.New(client.Message(err))}
			case (IsFromCluster(err) && status.Code(err) != codes.DataLoss) || IsMachineFault(err):
				return fmt.Errorf("download %s: %s", what, client.Message(err))
			default:
				return jobfault.Failed("could not unpack %s: %v", what, client.Message(err))
			}
		})
	})
}
