package gateway

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
)

// admin implements OCluster's Admin interface, with the rights of its capability.
type admin struct {
	session *session
	account *account
}

// Released implements vat.Object.
func (ad *admin) Released() { ad.account.release() }

// Call implements vat.Object.
func (ad *admin) Call(c *vat.Call) vat.Work {
	if c.Interface != schema.Admin {
		return vat.NoMethod(c)
	}
	name := c.Params.Pointer(0).Text()
	api := ad.account.client.Admin()
	switch c.Method {
	case schema.AdminPools:
		return ad.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) {
			list, err := api.ListPools(ctx, &pb.ListPoolsRequest{})
			return namesPayload(list.GetPools(), (*pb.Pool).GetName), err
		})
	case schema.AdminPool:
		return ad.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) {
			_, err := api.GetPool(ctx, &pb.GetPoolRequest{Name: name})
			return objectPayload(&poolAdmin{session: ad.session, account: ad.account.retain(), pool: name}), err
		})
	case schema.AdminAddClient:
		return ad.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) { return ad.addClient(ctx, name) })
	case schema.AdminRemoveClient:
		return ad.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) {
			_, err := api.RemoveClient(ctx, &pb.RemoveClientRequest{Name: name})
			return vat.Payload{}, err
		})
	case schema.AdminListClients:
		return ad.session.withClusterErrors(func(ctx context.Context) (vat.Payload, error) {
			list, err := api.ListClients(ctx, &pb.ListClientsRequest{})
			return namesPayload(list.GetClients(), (*pb.Client).GetName), err
		})
	}
	return vat.NoMethod(c)
}

// withClusterErrors wraps work so that its error passes through handleClusterError.
func (s *session) withClusterErrors(work vat.Work) vat.Work {
	return func(ctx context.Context) (vat.Payload, error) {
		p, err := work(ctx)
		return p, s.handleClusterError(err)
	}
}

// namesPayload returns a result with the sorted names of a list's items.
func namesPayload[T any](list []T, name func(T) string) vat.Payload {
	names := make([]string, len(list))
	for i, one := range list {
		names[i] = name(one)
	}
	slices.Sort(names)
	return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetTexts(0, names) }}
}

// addClient creates a client. Its capability pins the pools' current keys for secrets.
func (ad *admin) addClient(ctx context.Context, name string) (vat.Payload, error) {
	token := capability.NewToken()
	made, err := ad.account.client.Admin().AddClient(ctx, &pb.AddClientRequest{Name: name, TokenSha256: client.TokenHash(token)})
	if err != nil {
		return vat.Payload{}, err
	}
	card, err := client.Assemble(made, token)
	if err != nil {
		return vat.Payload{}, err
	}
	list, err := ad.account.client.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return vat.Payload{}, err
	}
	var pins []string
	for _, p := range list.Pools {
		if r := p.Config.GetRecipient(); r != "" {
			pins = append(pins, p.Name+":"+seal.KeyID(r))
		}
	}
	if len(pins) > 0 {
		if card, err = card.WithValues(capability.ParamSeal, pins...); err != nil {
			return vat.Payload{}, err
		}
	}
	a, err := ad.session.gateway.acquireAccount(card)
	if err != nil {
		return vat.Payload{}, err
	}
	return objectPayload(&submission{session: ad.session, account: a}), nil
}
