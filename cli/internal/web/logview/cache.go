package logview

import (
	"container/list"
	"sync"

	"github.com/weirbuild/weir/proto/logpack"
)

// blockSize is how much of a log is read and kept at a time.
const blockSize = logpack.MaxBytes

type blockKey struct {
	log   *Log
	block int64
}

type block struct {
	key    blockKey
	data   []byte
	packed bool
}

// cache keeps the blocks that were used last, as many as its budget allows.
type cache struct {
	budget int

	mu     sync.Mutex
	used   int
	blocks map[blockKey]*list.Element
	recent list.List // the last used first
}

func newCache(budget int) *cache {
	return &cache{budget: budget, blocks: map[blockKey]*list.Element{}}
}

func (c *cache) put(at blockKey, data []byte) {
	b := &block{key: at, data: data}
	if packed := logpack.Pack(data); packed != nil {
		b.data, b.packed = packed, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.blocks[at]; ok {
		c.removeBlock(old)
	}
	c.blocks[at] = c.recent.PushFront(b)
	c.used += len(b.data)
	for c.used > c.budget {
		c.removeBlock(c.recent.Back())
	}
}

func (c *cache) removeBlock(e *list.Element) {
	b := c.recent.Remove(e).(*block)
	delete(c.blocks, b.key)
	c.used -= len(b.data)
}

// get returns nil for a block that is not there.
func (c *cache) get(at blockKey) []byte {
	c.mu.Lock()
	e, ok := c.blocks[at]
	if !ok {
		c.mu.Unlock()
		return nil
	}
	c.recent.MoveToFront(e)
	b := e.Value.(*block)
	c.mu.Unlock()
	if !b.packed {
		return b.data
	}
	data, err := logpack.Unpack(nil, b.data)
	if err != nil {
		return nil // it is read again
	}
	return data
}

// removeLog drops all blocks of a log.
func (c *cache) removeLog(l *Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at, e := range c.blocks {
		if at.log == l {
			c.removeBlock(e)
		}
	}
}
