package takeover

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// OCluster is the build cluster that weir replaces. Each of its capability files has a secret object id. The
// import creates a weir capability (a card, in this file) for each such id, and saves it in the ids file under
// the id's SHA-256 hash. The gateway, which serves OCluster's programs, looks it up there.
//
// OCluster's database has only the hash of a client's id. The ids of the admin and of each pool's workers are
// derived from the scheduler's key by ServiceID, and are hashed here to match.

// Import copies the pools, clients, rates and paused workers of an OCluster scheduler to a weir cluster. It is
// safe to repeat: existing pools and clients are kept, and so are the capabilities in IDs.
type Import struct {
	Setup   *Setup       // the content of OCluster's database
	Key     identity.Key // the key of OCluster's scheduler
	Cluster *client.Client
	Home    capability.Capability // an admin capability; new ones copy its addresses and CA pins
	IDs     *IDs                  // the ids file: the capabilities that this run and earlier ones have created
	Logf    func(format string, args ...any)

	keys map[string]string // by pool: the id of its key for secrets
}

// Run imports everything.
func (im *Import) Run(ctx context.Context) error {
	im.keys = map[string]string{}
	for _, pool := range im.Setup.Pools {
		if err := im.importPool(ctx, pool); err != nil {
			return fmt.Errorf("import pool %s: %w", pool, err)
		}
	}
	list, err := im.Cluster.Admin().ListClients(ctx, &pb.ListClientsRequest{})
	if err != nil {
		return err
	}
	for _, c := range im.Setup.Clients {
		there := slices.ContainsFunc(list.Clients, func(old *pb.Client) bool { return old.Name == c.Name })
		if err := im.importClient(ctx, c, there); err != nil {
			return fmt.Errorf("import client %s: %w", c.Name, err)
		}
	}
	card, err := im.ensureCapability("the admin", sha256.Sum256([]byte(im.Key.ServiceID("admin"))), "admin", nil)
	if err == nil {
		err = im.registerCapability(ctx, card, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	}
	if err != nil {
		return fmt.Errorf("import the admin's capability: %w", err)
	}
	return nil
}

// importPool creates a pool with a key for secrets, and a capability for its workers.
func (im *Import) importPool(ctx context.Context, name string) error {
	list, err := im.Cluster.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Pools, func(p *pb.Pool) bool { return p.Name == name })
	recipient := ""
	if i >= 0 {
		recipient = list.Pools[i].Config.GetRecipient()
	}
	card, err := im.workerCapability(name, i >= 0, recipient)
	if err != nil {
		return err
	}
	if i < 0 {
		key, err := seal.ParseKey(card.Param(capability.ParamKey))
		if err != nil {
			return err
		}
		recipient = key.Recipient()
		config := &pb.PoolConfig{Recipient: recipient, Shares: pb.ShareRule_SHARE_RULE_OCLUSTER}
		if _, err := im.Cluster.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: name, Config: config}); err != nil {
			return err
		}
	}
	if recipient != "" {
		im.keys[name] = seal.KeyID(recipient)
	} else {
		im.Logf("pool %s exists and has no key for secrets: jobs with secrets or a registry password will be refused", name)
	}
	request := &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{name}}
	if err := im.registerCapability(ctx, card, request); err != nil {
		return err
	}
	if err := im.saveWorkerCapability(name, card); err != nil {
		return err
	}
	return im.pauseWorkers(ctx, name)
}

// workerCapability returns the capability for a pool's workers. It holds a new key for secrets or, if
// the pool exists, the pool's key.
// recipient is the public key of an existing pool. If the pool has none, the capability gets no key either.
func (im *Import) workerCapability(pool string, exists bool, recipient string) (card capability.Capability, err error) {
	what := "workers of pool " + pool
	file := im.IDs.WorkerFile(pool)
	params := map[string][]string{capability.ParamPool: {pool}}
	switch {
	case im.IDs.findEntry(what) != nil: // an earlier run has created the capability
	case !exists:
		if _, err := os.Stat(file); err == nil {
			return card, fmt.Errorf("%s exists, but the pool does not: move the file away", file)
		}
		key, err := seal.NewKey()
		if err != nil {
			return card, err
		}
		params[capability.ParamKey] = []string{key.Reveal()}
	case recipient != "":
		if params[capability.ParamKey], err = loadSealKeys(file, recipient); err != nil {
			return card, fmt.Errorf("the pool exists, and OCluster's workers need its key for secrets: "+
				"copy its worker capability to %s (%w)", file, err)
		}
	}
	return im.ensureCapability(what, sha256.Sum256([]byte(im.Key.ServiceID("pool-"+pool))), "worker", params)
}

// loadSealKeys reads the keys in a worker capability file, which must include the recipient's key.
func loadSealKeys(file, recipient string) ([]string, error) {
	card, err := capability.Load(file)
	if err != nil {
		return nil, err
	}
	keys := card.Values(capability.ParamKey)
	for _, text := range keys {
		if key, err := seal.ParseKey(text); err == nil && key.Recipient() == recipient {
			return keys, nil
		}
	}
	return nil, fmt.Errorf("the file lacks key %s", seal.KeyID(recipient))
}

// saveWorkerCapability writes the capability for weir's own workers, unless the file exists.
func (im *Import) saveWorkerCapability(pool string, card capability.Capability) error {
	file := im.IDs.WorkerFile(pool)
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := card.Save(file); err != nil {
		return err
	}
	im.Logf("wrote %s (mode 0600) for weir's workers of pool %s", file, pool)
	return nil
}

func (im *Import) pauseWorkers(ctx context.Context, pool string) error {
	names := im.Setup.Paused[pool]
	if len(names) == 0 {
		return nil
	}
	_, err := im.Cluster.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{
		Pool:   pool,
		Names:  names,
		Create: true,
		Reason: "paused in OCluster",
	})
	return err
}

// importClient gives a client its capability and its rates. there says that the cluster already has the
// client.
func (im *Import) importClient(ctx context.Context, c Client, there bool) error {
	var pins []string // POOL:ID of the keys to which the client encrypts secrets; these are not CA pins
	for _, pool := range slices.Sorted(maps.Keys(im.keys)) {
		pins = append(pins, pool+":"+im.keys[pool])
	}
	what := "client " + c.Name
	if there && im.IDs.findEntry(what) == nil {
		im.Logf("client %s exists already: OCluster's client of that name now shares its jobs, caches and limits", c.Name)
	}
	card, err := im.ensureCapability(what, c.Hash, "submit", map[string][]string{capability.ParamSeal: pins})
	if err != nil {
		return err
	}
	if !there {
		if _, err := im.Cluster.Admin().AddClient(ctx, &pb.AddClientRequest{Name: c.Name}); err != nil {
			return err
		}
	}
	request := &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: c.Name}
	if err := im.registerCapability(ctx, card, request); err != nil {
		return err
	}
	for _, pool := range slices.Sorted(maps.Keys(c.Rates)) {
		allowance := &pb.SetAllowanceRequest{Client: c.Name, Pool: pool, Rate: new(c.Rates[pool])}
		if _, err := im.Cluster.Admin().SetAllowance(ctx, allowance); err != nil {
			return fmt.Errorf("set its rate in pool %s: %w", pool, err)
		}
	}
	return nil
}

// registerCapability registers a capability with the cluster. Registering it twice is harmless.
func (im *Import) registerCapability(ctx context.Context, card capability.Capability, req *pb.CreateCapabilityRequest) error {
	req.Note = "imported from OCluster"
	req.TokenSha256 = client.TokenHash(card.Token())
	_, err := im.Cluster.Admin().CreateCapability(ctx, req)
	return err
}

// ensureCapability creates and saves the weir capability that replaces one of OCluster's, or returns
// the one from an earlier run.
// what, such as "client ci", is stored in the ids file, and a later run finds the entry by it. So its wording
// must never change. hash is that of OCluster's object id.
func (im *Import) ensureCapability(
	what string,
	hash [sha256.Size]byte,
	kind string,
	params map[string][]string,
) (card capability.Capability, err error) {
	if e := im.IDs.findEntry(what); e != nil {
		if e.Hash != hex.EncodeToString(hash[:]) {
			return card, errors.New("the --ids file belongs to another scheduler: name a new file")
		}
		return gateway.ParseObjectID(e.ID, im.Home)
	}
	card, err = capability.New(capability.NewToken(), im.Home.Addrs(), im.Home.Pins())
	if err != nil {
		return card, err
	}
	if card, err = card.With(capability.ParamKind, kind); err != nil {
		return card, err
	}
	for key, values := range params {
		if len(values) > 0 && err == nil {
			card, err = card.WithValues(key, values...)
		}
	}
	if err != nil {
		return card, err
	}
	im.IDs.Entries = append(im.IDs.Entries, Entry{For: what, Hash: hex.EncodeToString(hash[:]), ID: gateway.ObjectID(card)})
	return card, im.IDs.Save()
}
