package fsm

import (
	"fmt"
)

// builder makes a state from its primary records, which must come in the order of a snapshot: by
// section, then by key. It checks each record, alone and against earlier records, and computes all
// indexes and counts. Restore uses it to load a snapshot, and Check uses it to verify a state.
//
// The methods replace names in a record by the equal strings of earlier records, as in h.Pool = p.Name. The
// records then share that memory.
type builder struct {
	s       *State
	lastKey *requestKey
}

// addPool adds p after setting its counts to zero.
func (b *builder) addPool(p *Pool) error {
	if err := ValidateName("pool", p.Name); err != nil {
		return err
	}
	if _, last, ok := b.s.pools.max(); ok && last.Name >= p.Name {
		return misplacedError("pool " + p.Name)
	}
	if err := ValidatePoolConfig(p.Config); err != nil {
		return fmt.Errorf("pool %s: %w", p.Name, err)
	}
	p.Queued = 0
	p.Backoff = 0
	p.Running = 0
	p.Settled = 0
	p.Workers = 0
	p.Hints = 0
	p.Costs = 0
	b.s.pools.load(p.Name, p)
	if err := p.Pause.validate("pool " + p.Name); err != nil {
		return err
	}
	if err := p.hour.validate("pool " + p.Name); err != nil {
		return err
	}
	return validateTimes("pool "+p.Name, p.Created)
}

func (b *builder) addClient(c *Client) error {
	if err := ValidateName("client", c.Name); err != nil {
		return err
	}
	if _, last, ok := b.s.clients.max(); ok && last.Name >= c.Name {
		return misplacedError("client " + c.Name)
	}
	if err := c.validateAllowances(); err != nil {
		return fmt.Errorf("client %s: %w", c.Name, err)
	}
	if err := validateCacheGroup(c.CacheGroup); err != nil {
		return fmt.Errorf("client %s: %w", c.Name, err)
	}
	if c.FirstJob > b.s.lastJob+1 {
		return fmt.Errorf("client %s: its first job is %v, but the newest job is %v", c.Name, c.FirstJob, b.s.lastJob)
	}
	for _, a := range c.Pools {
		if _, ok := b.s.Pool(a.Pool); !ok {
			return fmt.Errorf("client %s: there is no pool %s", c.Name, quote(a.Pool))
		}
	}
	b.s.clients.load(c.Name, c)
	return validateTimes("client "+c.Name, c.Created)
}

// addShare adds h after setting its counts to zero.
func (b *builder) addShare(h *Share) error {
	what := fmt.Sprintf("share of client %s in pool %s", h.Client, h.Pool)
	p, ok := b.s.Pool(h.Pool)
	if !ok {
		return fmt.Errorf("%s: no such pool", what)
	}
	if err := ValidateName("client", h.Client); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if last, ok := b.s.shares.max(); ok && !shareLess(last, h) {
		return misplacedError(what)
	}
	if h.Urgents < 0 {
		return fmt.Errorf("%s: %d urgent jobs", what, h.Urgents)
	}
	if err := h.Hour.validate(what); err != nil {
		return err
	}
	if err := validateTimes(what, h.UrgentSince); err != nil {
		return err
	}
	h.Pool = p.Name
	h.Waiting = 0
	h.Running = 0
	if c, ok := b.s.Client(h.Client); ok {
		h.Client = c.Name
	}
	b.s.shares.load(h)
	return validateTimes(what, h.Next, h.Used)
}

// addCapability checks a capability and adds it. Capabilities must come in the order of their numbers. Only a
// revoked one may belong to a client that no longer exists.
func (b *builder) addCapability(c *Capability) error {
	what := "capability " + c.ID
	if c.number == 0 || c.number > b.s.caps.last {
		return fmt.Errorf("%s: the newest is %d", what, b.s.caps.last)
	}
	if _, last, ok := b.s.caps.records.max(); ok && last.number >= c.number {
		return misplacedError(what)
	}
	if err := c.validateKind(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if other, ok := b.s.CapabilityByHash(c.Token[:]); ok {
		return fmt.Errorf("%s has the secret of %s", what, other.ID)
	}
	if c.Revoked == 0 {
		if _, ok := b.s.Client(c.Client); c.Client != "" && !ok {
			return fmt.Errorf("%s: there is no client %s", what, quote(c.Client))
		}
		if !b.s.caps.adminMade && c.isValidAdmin() {
			return fmt.Errorf("%s is an admin capability, but the header says none was made", what)
		}
	}
	b.s.caps.add(c)
	return validateTimes(what, c.Created, c.Revoked, c.Expires, c.WarnsFrom, c.Used)
}

// addWorker adds w after setting its counts to zero.
func (b *builder) addWorker(w *Worker) error {
	what := fmt.Sprintf("worker %s of pool %s", w.Name, w.Pool)
	p, ok := b.s.Pool(w.Pool)
	if !ok {
		return fmt.Errorf("%s: no such pool", what)
	}
	if err := w.validateRegistration(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if last, ok := b.s.workers.max(); ok && !workerLess(last, w) {
		return misplacedError(what)
	}
	w.Pool = p.Name
	w.Used = 0
	w.UsedInteractive = 0
	w.Leases = 0
	p.Workers++
	b.s.workers.load(w)
	if !b.s.wasGranted(w.Begun) {
		return fmt.Errorf("%s: lease %d was never given", what, w.Begun)
	}
	return validateTimes(what, w.FirstSeen)
}

// addHint also takes the hint of a worker that is gone, since a log from before ForgottenHintLevel can leave one.
func (b *builder) addHint(h *Hint) error {
	what := fmt.Sprintf("hint %s of worker %s of pool %s", quote(h.Hint), h.Worker, h.Pool)
	p, ok := b.s.pools.get(h.Pool)
	if !ok {
		return nil // such a hint has even outlasted its pool
	}
	if err := ValidateHint(h.Hint); err != nil || h.Hint == "" {
		return fmt.Errorf("%s: not a hint", what)
	}
	if last, ok := b.s.hints.records.max(); ok {
		if !hintLess(last, h) {
			return misplacedError(what)
		}
		if last.Hint == h.Hint {
			h.Hint = last.Hint
		}
	}
	h.Pool = p.Name
	if w, ok := b.s.Worker(h.Pool, h.Worker); ok {
		h.Worker = w.Name
	}
	b.s.hints.load(h)
	for _, lease := range []LeaseID{h.Lease, h.Earlier.Lease} {
		if !b.s.wasGranted(lease) {
			return fmt.Errorf("%s: lease %d was never given", what, lease)
		}
	}
	p.Hints++
	if p.Hints > MaxHints {
		return fmt.Errorf("pool %s has more than %d hints", p.Name, MaxHints)
	}
	return validateTimes(what, h.Used, h.Earlier.Used)
}

func (b *builder) addRequestKey(k *requestKey) error {
	err := k.validate(b.s)
	if err == nil && b.lastKey != nil && !keyLess(b.lastKey, k) {
		err = misplacedError("it")
	}
	if err != nil {
		return fmt.Errorf("request key %s of client %s: %w", quote(k.id), quote(k.client), err)
	}
	b.lastKey = k
	if p, ok := b.s.pools.get(k.pool); ok {
		k.pool = p.Name
	}
	if j, ok := b.s.jobs.get(k.job); ok && j.Client == k.client && j.RequestKey == k.id {
		// Share the strings with the job.
		k.client = j.Client
		k.id = j.RequestKey
	}
	b.s.keys.add(k)
	return nil
}

func (k *requestKey) validate(s *State) error {
	if err := ValidateRequestKey(k.id); err != nil {
		return err
	}
	if err := ValidateName("client", k.client); err != nil {
		return err
	}
	if k.job == 0 || k.job > s.lastJob {
		return fmt.Errorf("it names job %d, but the newest is %d", k.job, s.lastJob)
	}
	return validateTimes("it", k.made)
}

// addCost checks a measured cost and adds it. Costs must come in the order of costLess, after their pool.
func (b *builder) addCost(c *Cost) error {
	what := fmt.Sprintf("cost of client %s and hint %s in pool %s", quote(c.Client), quote(c.Hint), c.Pool)
	p, ok := b.s.Pool(c.Pool)
	switch {
	case !ok:
		return fmt.Errorf("%s: no such pool", what)
	case (c.Client == "") == (c.Hint == "") || (c.Plain && c.Client == ""):
		return fmt.Errorf("%s: it must belong to either a client or a hint", what)
	case ValidateHint(c.Hint) != nil:
		return fmt.Errorf("%s: not a hint", what)
	case c.Client != "" && ValidateName("client", c.Client) != nil:
		return fmt.Errorf("%s: not a client's name", what)
	case c.Cached == 0 && c.Uncached == 0, c.Plain && c.Cached != 0:
		return fmt.Errorf("%s: not measured", what)
	}
	if last, ok := b.s.costs.records.max(); ok && !costLess(last, c) {
		return misplacedError(what)
	}
	c.Pool = p.Name
	b.s.costs.load(c)
	p.Costs++
	if p.Costs > MaxCosts {
		return fmt.Errorf("pool %s has more than %d costs", p.Name, MaxCosts)
	}
	return validateTimes(what, c.Cached, c.Uncached, c.Used)
}

// finishState runs the checks that need all records, and returns the state.
func (b *builder) finishState() (*State, error) {
	for p := range b.s.pools.values() {
		if p.deleted && (p.Settled == 0 || p.Queued+p.Backoff+p.Running+p.Workers > 0) {
			return nil, fmt.Errorf("pool %s is deleted but still has more than finished jobs", p.Name)
		}
	}
	for h := range b.s.shares.all() {
		if _, ok := b.s.Client(h.Client); !ok && h.Waiting+h.Running == 0 {
			return nil, fmt.Errorf("share of client %s in pool %s: the client does not exist and has no jobs", h.Client, h.Pool)
		}
	}
	for c := range b.s.clients.values() {
		if _, ok := b.s.Client(c.ReadsCachesOf); c.ReadsCachesOf != "" && !ok {
			return nil, fmt.Errorf("client %s reads the caches of %s, which does not exist", c.Name, quote(c.ReadsCachesOf))
		}
		if err := b.s.checkSees(c); err != nil {
			return nil, err
		}
	}
	if newest, _, ok := b.s.audit.records.max(); ok && newest != b.s.audit.last {
		return nil, fmt.Errorf("the audit log ends with change %d, but the newest is %d", newest, b.s.audit.last)
	}
	if err := b.s.checkIssuers(); err != nil {
		return nil, err
	}
	if err := b.s.checkJobFiles(); err != nil {
		return nil, err
	}
	return b.s, nil
}

func misplacedError(what string) error {
	return fmt.Errorf("%s is repeated or out of order", what)
}

// validateTimes checks that times are zero or plausible.
func validateTimes(what string, times ...int64) error {
	for _, t := range times {
		if t < 0 || t > 2*maxTime {
			return fmt.Errorf("%s: time %d is out of range", what, t)
		}
	}
	return nil
}
