package logview

import (
	"container/list"
	"sync"

	"github.com/weirbuild/weir/proto/logpack"
)

// blockSize is the unit in which logs are read and cached.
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

// cache is an LRU cache of blocks, limited to budget bytes.
type cache struct {
	budget int

	mu     sync.Mutex
	used   int
	blocks map[blockKey]*list.Element
	recent list.List // most recently used first
}

func newCache(budget int) *cache {
	return &cache{budget: budget, blocks: map[blockKey]*list.Element{}}
}

func (c *cache) put(at blockKey, data []byte) {
	b := &block{key: at, data: data}
	if packed := logpack.Pack(data); packed != nil {
		b.data = packed
		b.packed = true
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

// get returns a block, or nil if it is not cached.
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
		return nil // the caller fetches the block again
	}
	return data
}

// removeLog removes all blocks of a log.
func (c *cache) removeLog(l *Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for at, e := range c.blocks {
		if at.log == l {
			c.removeBlock(e)
		}
	}
}
