package fleet

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/snapshots"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// network holds the connections to a running cluster and the functions that reach its machines. The
// tests of upgrade, renew and remove replace them with in-memory fakes.
type network struct {
	admin            clusterClient
	patientAdmin     health.JobCluster // patientAdmin is like admin, but retries through an outage even if --wait is short.
	reconnect        func() (clusterClient, error)
	lookUp           func(ctx context.Context, login string) (sshshell.Destination, error)
	logIn            func(context.Context, sshshell.Destination) (remoteMachine, error)
	fetchCertificate func(ctx context.Context, e *cmdenv.Env, address string, pins []mtls.Pin) (*x509.Certificate, error)
}

// clusterClient is the part of client.Client that the maintenance commands use.
type clusterClient interface {
	health.Cluster
	snapshots.Source
	Jobs() pb.JobServiceClient
	Close() error
}

// remoteMachine is the part of a setup.Remote that upgrading, renewing and removing need.
type remoteMachine interface {
	ReadIdentity([]mtls.Pin) (setup.Identity, error)
	ReadProcess(setup.Service) (setup.Process, error)
	ReadLogTail(setup.Service) string
	IsServiceActive(setup.Service) (bool, error)
	IsNodeUnready() (bool, error)
	RestartService(setup.Service) error
	DrainProcess(pid int) error
	Close()
	TryUpgradeLock() (holder string, err error)
	StageUpgrade(packages, programs []string) (*setup.Upgrade, error)
	CheckStagedConfig(setup.Service, setup.Process) (warning string, err error)
	ReadStagedLevel() (uint32, error)
	IsUpgradeInstalled(*setup.Upgrade) (bool, error)
	InstallUpgrade(u *setup.Upgrade, isOldSound bool) error
	ReadNodeTLS() (setup.NodeTLS, error)
	ReplaceCertificate(setup.NodeTLS, mtls.Pair) error
	ReadBackupCapability() (c capability.Capability, hasAgent bool, err error)
	InstallBackupAgent(capability.Capability) (output string, err error)
	ReadNodeID() (string, error)
	DisableService(setup.Service) error
	DeleteNodeData() (output string, err error)
	DeleteWorkerData() (output string, err error)
	RemoveFromJoin(pins []mtls.Pin, node, address string, peers []string) error
	keyKeeper
}

// keyKeeper is the part of remoteMachine that only weir setup reclaim needs.
type keyKeeper interface {
	ReadNodeSettings(setup.NodeTLS) (setup.NodeSettings, error)
	ReplaceTrust(t setup.NodeTLS, trust []byte) error
	ReplaceGossipKey(t setup.NodeTLS, key []byte) error
	RequestSnapshot() (isStored bool, err error)
	ReadWorkerSettings() (setup.WorkerSettings, error)
	ReplaceWorkerCapability(setup.WorkerSettings, capability.Capability) error
}

// openNetwork connects to the cluster with the admin capability in adminFile. Failed calls are
// retried for retryFor.
func openNetwork(e *cmdenv.Env, adminFile string, retryFor time.Duration) (network, error) {
	admin, err := connectWith(e, adminFile, retryFor)
	if err != nil {
		return network{}, err
	}
	n := openSSH(e)
	n.admin = admin
	n.patientAdmin = admin.RetryFor(cmdenv.OutageTimeout)
	n.reconnect = func() (clusterClient, error) { return connectWith(e, adminFile, retryFor) }
	return n, nil
}

// openSSH returns a network that can log in to machines, but has no client for the cluster yet.
func openSSH(e *cmdenv.Env) network {
	var password sudoPassword
	return network{
		lookUp: sshshell.LookUp,
		logIn: func(ctx context.Context, d sshshell.Destination) (remoteMachine, error) {
			return setup.OpenRemote(ctx, d, password.askFor(e, d.Text))
		},
		fetchCertificate: fetchCertificate,
	}
}
