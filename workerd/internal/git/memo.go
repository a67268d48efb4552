package git

import "time"

// memo is what the worker remembers of a clone until it stops or prunes the clone. It only saves
// time: checkouts are the same without it.
type memo struct {
	soundFiles map[fileVersion]bool // packs and indexes that match their checksums; replaced, never changed
	withoutLFS string               // a commit that does not use Git LFS

	manyOtherRefs bool // the server has many refs besides branches and tags
	headUntraced  bool // traceDefaultBranch does not work with the server
	needsLogin    bool // the server has asked for credentials; see confirmAccess

	unavailableAt time.Time // when a fetch has last found the server unavailable
	sshFailedAt   time.Time // when this address has last worked after the ssh address that replaces it had failed
}

// fileVersion identifies the content of a file in a clone.
type fileVersion struct {
	name           string
	size, modified int64
}

// recall returns the clone's memo.
func (c *clone) recall() memo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.memos[c.bare]
}

// remember changes the clone's memo.
func (c *clone) remember(change func(*memo)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.memos[c.bare]
	change(&m)
	c.memos[c.bare] = m
}

// forgetClone drops the memo of the clone in a directory.
func (s *Source) forgetClone(bare string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.memos, bare)
}
