package takeover

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/cli/ocluster/gateway"
	"github.com/weirbuild/weir/cli/ocluster/identity"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// Import moves a setup to a cluster. It can be repeated: what is there already stays.
type Import struct {
	Setup   *Setup
	Key     identity.Key // of OCluster's scheduler
	Cluster *client.Client
	Home    capability.Capability // an admin's
	IDs     *IDs
	Say     func(format string, args ...any)

	keys map[string]string // ids of the pools' keys for secrets
}

// Run imports everything.
func (m *Import) Run(ctx context.Context) error {
	m.keys = map[string]string{}
	for _, pool := range m.Setup.Pools {
		if err := m.pool(ctx, pool); err != nil {
			return fmt.Errorf("import pool %s: %w", pool, err)
		}
	}
	list, err := m.Cluster.Admin().ListClients(ctx, &pb.ListClientsRequest{})
	if err != nil {
		return err
	}
	for _, c := range m.Setup.Clients {
		there := slices.ContainsFunc(list.Clients, func(old *pb.Client) bool { return old.Name == c.Name })
		if err := m.client(ctx, c, there); err != nil {
			return fmt.Errorf("import client %s: %w", c.Name, err)
		}
	}
	card, err := m.card("the admin", sha256.Sum256([]byte(m.Key.Fixed("admin"))), "admin", nil)
	if err == nil {
		err = m.create(ctx, card, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	}
	if err != nil {
		return fmt.Errorf("import the admin's capability: %w", err)
	}
	return nil
}

// pool makes a pool with a key for secrets, and a capability for its workers.
func (m *Import) pool(ctx context.Context, name string) error {
	list, err := m.Cluster.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Pools, func(p *pb.Pool) bool { return p.Name == name })
	params := map[string][]string{capability.ParamPool: {name}}
	if i < 0 {
		key, err := seal.NewKey()
		if err != nil {
			return err
		}
		params[capability.ParamKey] = []string{key.Reveal()}
	}
	card, err := m.card("workers of pool "+name, sha256.Sum256([]byte(m.Key.Fixed("pool-"+name))), "worker", params)
	if err != nil {
		return err
	}
	key := seal.Key{}
	if text := card.Param(capability.ParamKey); text != "" {
		if key, err = seal.ParseKey(text); err != nil {
			return err
		}
	}
	recipient := key.Recipient()
	if i >= 0 {
		recipient = list.Pools[i].Config.GetRecipient()
	} else if _, err := m.Cluster.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: name, Config: &pb.PoolConfig{Recipient: recipient}}); err != nil {
		return err
	}
	if recipient != "" {
		m.keys[name] = seal.KeyID(recipient)
	}
	if recipient != key.Recipient() {
		m.Say("pool %s was there before: OCluster's workers cannot open the secrets of its jobs", name)
	}
	if err := m.create(ctx, card, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{name}}); err != nil {
		return err
	}
	return m.pause(ctx, name)
}

func (m *Import) pause(ctx context.Context, pool string) error {
	names := m.Setup.Paused[pool]
	if len(names) == 0 {
		return nil
	}
	_, err := m.Cluster.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{Pool: pool, Names: names, Create: true, Reason: "paused in OCluster"})
	return err
}

func (m *Import) client(ctx context.Context, c Client, there bool) error {
	var pins []string
	for _, pool := range slices.Sorted(maps.Keys(m.keys)) {
		pins = append(pins, pool+":"+m.keys[pool])
	}
	card, err := m.card("client "+c.Name, c.Hash, "submit", map[string][]string{capability.ParamSeal: pins})
	if err != nil {
		return err
	}
	if !there {
		if _, err := m.Cluster.Admin().AddClient(ctx, &pb.AddClientRequest{Name: c.Name}); err != nil {
			return err
		}
	}
	if err := m.create(ctx, card, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: c.Name}); err != nil {
		return err
	}
	for _, pool := range slices.Sorted(maps.Keys(c.Rates)) {
		if _, err := m.Cluster.Admin().SetAllowance(ctx, &pb.SetAllowanceRequest{Client: c.Name, Pool: pool, Rate: new(c.Rates[pool])}); err != nil {
			return fmt.Errorf("set its rate in pool %s: %w", pool, err)
		}
	}
	return nil
}

// create has the cluster accept a capability. It knows one again that it has already.
func (m *Import) create(ctx context.Context, card capability.Capability, req *pb.CreateCapabilityRequest) error {
	req.Note, req.TokenSha256 = "imported from OCluster", client.TokenHash(card.Token())
	_, err := m.Cluster.Admin().CreateCapability(ctx, req)
	return err
}

// card makes a weir capability for one of OCluster's, and writes it to disk. It returns the one
// that an earlier run has made.
func (m *Import) card(what string, hash [sha256.Size]byte, kind string, params map[string][]string) (card capability.Capability, err error) {
	if e := m.IDs.find(what); e != nil {
		if e.Hash != hex.EncodeToString(hash[:]) {
			return card, errors.New("the --ids file belongs to another scheduler: name a new file")
		}
		return gateway.Card(e.ID, m.Home)
	}
	card, err = capability.New(capability.NewToken(), m.Home.Addrs(), m.Home.Pins())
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
	m.IDs.Entries = append(m.IDs.Entries, Entry{For: what, Hash: hex.EncodeToString(hash[:]), ID: gateway.ObjectID(card)})
	return card, m.IDs.Save()
}
