package fsm

import (
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

func (s *State) addClient(c *pb.AddClient) Result {
	rate := c.GetRate()
	if rate == 0 {
		rate = 1
	}
	if err := ValidateName("client", c.GetName()); err != nil {
		return refuse(Invalid, "add client: %v", err)
	}
	if err := ValidateRate(rate); err != nil {
		return refuse(Invalid, "add client %s: %v", c.GetName(), err)
	}
	if _, ok := s.Client(c.GetName()); ok {
		return refuse(Conflict, "client %s already exists; make another capability for it (weir cap create), or choose another name", c.GetName())
	}
	if s.clients.len() >= MaxClients {
		return refuse(Full, "the cluster has reached its limit of %d clients; remove unused ones with weir client remove", s.clients.len())
	}
	client := &Client{Name: c.GetName(), Allowance: Allowance{Rate: rate}, Created: s.now}
	if s.level >= OwnerLevel {
		client.FirstJob = s.lastJob + 1
	}
	s.setClient(client)
	return Result{}
}

// removeClient removes a client and revokes its capabilities. Its jobs stay and run, unless they
// need shared jobs; an operator can cancel them.
func (s *State) removeClient(c *pb.RemoveClient) Result {
	client, ok := s.Client(c.GetName())
	if !ok {
		return Result{Refusal: noClient(c.GetName())}
	}
	for _, cp := range slices.Collect(s.caps.all()) {
		if cp.Client == client.Name && cp.Revoked == 0 {
			s.markRevoked(cp)
		}
	}
	s.dropSharing(client)
	s.clients.del(client.Name)
	s.dropClientCaches(client)
	if s.level >= OwnerLevel {
		s.keys.removeClient(client.Name)
	}
	for _, p := range slices.Collect(s.pools.values()) {
		if h, ok := s.Share(p.Name, client.Name); ok {
			s.dropShareIfOrphaned(h)
		}
	}
	s.emitEvent(Event{Kind: ClientChanged, Client: client.Name})
	return Result{}
}

// setClientRate changes a client's rate.
func (s *State) setClientRate(c *pb.SetClientRate) Result {
	old, ok := s.Client(c.GetName())
	if !ok {
		return Result{Refusal: noClient(c.GetName())}
	}
	if err := ValidateRate(c.GetRate()); err != nil {
		return refuse(Invalid, "set rate of client %s: %v", old.Name, err)
	}
	if old.Rate == c.GetRate() {
		return Result{Repeat: true}
	}
	next := *old
	next.Rate = c.GetRate()
	s.setClient(&next)
	return Result{}
}

// setClientLimit changes how many jobs of a client may run at once in each pool.
func (s *State) setClientLimit(c *pb.SetClientLimit) Result {
	old, ok := s.Client(c.GetName())
	if !ok {
		return Result{Refusal: noClient(c.GetName())}
	}
	limit := c.GetMaxRunning()
	if limit < 0 || limit > MaxQueued {
		return refuse(Invalid, "set limit of client %s: %d running jobs is out of range: 0 (the pool's limit) to %d", old.Name, limit, MaxQueued)
	}
	if old.MaxRunning == int(limit) {
		return Result{Repeat: true}
	}
	next := *old
	next.MaxRunning = int(limit)
	s.setClient(&next)
	return Result{}
}

func (s *State) setClient(c *Client) {
	s.clients.set(c.Name, c)
	s.emitEvent(Event{Kind: ClientChanged, Client: c.Name})
}

func noClient(name string) *Refusal {
	return refusal(NotFound, "there is no client %s; add it with weir client add", quote(name))
}
