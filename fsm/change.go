package fsm

// Pools, workers, shares and measured costs change with almost every command. A record must not
// change once a query has returned it, so it is copied before its first change in each batch. No
// query can have seen a record that was made in the current batch, so that record is changed in
// place.

// changePool returns a pool's record, which the caller may modify.
func (s *State) changePool(name string) *Pool {
	p, _ := s.pools.get(name)
	if p.batch == s.batch {
		return p
	}
	next := *p
	next.batch = s.batch
	s.pools.set(next.Name, &next)
	return &next
}

// changeWorker returns a worker's record, which the caller may modify.
func (s *State) changeWorker(pool, name string) *Worker {
	w, _ := s.lookupWorker(pool, name)
	if w.batch == s.batch {
		return w
	}
	next := *w
	next.batch = s.batch
	s.workers.set(&next)
	return &next
}

// changeShare returns a client's share of a pool, which the caller may modify. It creates the share
// if there is none.
func (s *State) changeShare(pool, client string) *Share {
	h, ok := s.lookupShare(pool, client)
	if ok && h.batch == s.batch {
		return h
	}
	next := Share{Pool: pool, Client: client}
	if ok {
		next = *h
	}
	next.batch = s.batch
	s.shares.set(&next)
	return &next
}

// changeCost returns a measured cost, which the caller may modify. known is false if it is new.
func (s *State) changeCost(key Cost) (c *Cost, known bool) {
	s.probe.cost = key
	c, known = s.costs.get(&s.probe.cost)
	if known && c.batch == s.batch && c.Used == s.now {
		return c, known
	}
	next := key
	if known {
		next = *c
	}
	next.Used = s.now
	next.batch = s.batch
	s.costs.replace(c, &next)
	return &next, known
}

// lookupWorker is like Worker, but does not allocate. Only Apply may use it.
func (s *State) lookupWorker(pool, name string) (*Worker, bool) {
	s.probe.worker.Pool = pool
	s.probe.worker.Name = name
	return s.workers.get(&s.probe.worker)
}

// lookupShare is like Share, but does not allocate. Only Apply may use it.
func (s *State) lookupShare(pool, client string) (*Share, bool) {
	s.probe.share.Pool = pool
	s.probe.share.Client = client
	return s.shares.get(&s.probe.share)
}
