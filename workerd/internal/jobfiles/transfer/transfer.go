package transfer

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer/pieces"
)

// Cluster stores bundles, as a *client.Client does.
type Cluster interface {
	UploadBundle(ctx context.Context, req *pb.BeginUploadRequest, packed *bundle.Packed, progress func(sent, total int64)) (*pb.Bundle, error)
	OpenBundle(ctx context.Context, req *pb.FindBundleRequest) (*bundle.Reader, *pb.Bundle, error)
	OpenPieces(ctx context.Context, req *pb.FindBundleRequest) (bundle.FetchFunc, *pb.Bundle, error)
	Close() error
}

// Manager makes the transfers of all attempts of a worker.
type Manager struct {
	connect              func(retryFor time.Duration) (Cluster, error)
	pieces               *pieces.Store
	stalls               *StallWatch
	uploaded, downloaded *prometheus.CounterVec
}

// NewManager returns a Manager. The calls on a connection from connect keep retrying for up to
// retryFor during an outage. reg may be nil.
func NewManager(
	connect func(retryFor time.Duration) (Cluster, error), kept *pieces.Store, stalls *StallWatch, reg prometheus.Registerer,
) *Manager {
	return &Manager{
		connect: connect, pieces: kept, stalls: stalls,
		uploaded: NewCounter(reg, "weir_worker_files_uploaded_bytes_total",
			"Compressed bytes of the artifacts and caches that this worker has stored in the cluster.",
			"kind", "artifacts", "cache"),
		downloaded: NewCounter(reg, "weir_worker_files_downloaded_bytes_total",
			"Compressed bytes of the sources, artifacts and caches that this worker has unpacked.",
			"kind", "artifacts", "cache", "source"),
	}
}

// Grant is what the cluster has said about an attempt.
type Grant struct {
	Cluster    string // the cluster's id
	Proof      *pb.LeaseProof
	Spec       *pb.JobSpec
	Files      *pb.GrantFiles
	CacheScope string
	Client     string

	DefaultPlatform string // the worker's --platform
	CacheKey        []byte // a secret of the pool's workers, for hashes that are saved with caches
}

// Limits returns the pool's limits on one bundle.
func (g Grant) Limits() bundle.Limits {
	return bundle.Limits{Files: g.Files.GetMaxUploadFiles(), Bytes: g.Files.GetMaxUploadBytes()}
}

// Attempt makes the transfers of one attempt. A nil Attempt has no source and no inputs.
type Attempt struct {
	manager    *Manager
	grant      Grant
	project    string
	inputFiles map[string]bool // the XML files among the inputs, by their names in the checkout
	inputNames []string        // see ListInputs

	markedInputs []uint64
}

// Begin returns the Attempt for a grant.
func (m *Manager) Begin(g Grant) *Attempt {
	return &Attempt{manager: m, grant: g, project: g.Spec.GetLayers().GetProject()}
}

// Project returns pb.UploadDetails.Project. Without layers, the source must have been read.
func (a *Attempt) Project() string { return a.project }

// IsXMLInput reports whether a name in the checkout is an XML file from the job's inputs.
func (a *Attempt) IsXMLInput(name string) bool { return a.inputFiles[name] }

// MarkedInputs returns the jobs among the unpacked inputs whose artifacts have a secret in their test reports.
func (a *Attempt) MarkedInputs() []uint64 { return a.markedInputs }

func (a *Attempt) hasCaches() bool { return len(a.grant.Spec.GetCaches()) > 0 }

// WithCluster calls use with a new connection, which has the worker's current capability and addresses.
func (a *Attempt) WithCluster(retryFor time.Duration, use func(Cluster) error) error {
	cluster, err := a.manager.connect(retryFor)
	if err != nil {
		return err
	}
	defer func() { _ = cluster.Close() }() // the transfer is over
	return use(cluster)
}
