package vat

import "fmt"

// holder counts who has an object.
type holder struct {
	object Object
	id     uint32 // while the peer has it
	count  uint32 // references that the peer has
	pins   int    // answers and calls that use it
}

func (c *Conn) pin(o Object) *holder {
	h := c.objects[o]
	if h == nil {
		h = &holder{object: o}
		c.objects[o] = h
	}
	h.pins++
	return h
}

func (c *Conn) unpin(h *holder) {
	h.pins--
	c.settle(h)
}

// settle releases an object that nobody has any more.
func (c *Conn) settle(h *holder) {
	if h.pins == 0 && h.count == 0 && c.objects[h.object] == h {
		delete(c.objects, h.object)
		h.object.Released()
	}
}

// export gives the peer one more reference.
func (c *Conn) export(h *holder) uint32 {
	if h.count == 0 {
		if len(c.exports) >= maxExports && c.broken == nil {
			c.broken = fmt.Errorf("the peer holds %d objects, which is the limit", len(c.exports))
		}
		c.lastID++
		h.id = c.lastID
		c.exports[h.id] = h
	}
	h.count++
	return h.id
}

// drop takes references from the peer.
func (c *Conn) drop(id, count uint32) error {
	h := c.exports[id]
	if h == nil || count > h.count {
		return fmt.Errorf("the peer releases object %d more often than it had it", id)
	}
	if h.count -= count; h.count == 0 {
		delete(c.exports, id)
	}
	c.settle(h)
	return nil
}
