package vat

import "fmt"

// exportEntry counts the references to a local object.
type exportEntry struct {
	object Object
	id     uint32 // export id; valid while count > 0
	count  uint32 // references held by the peer
	pins   int    // number of answers and calls that use the object
}

func (c *Conn) pinObject(o Object) *exportEntry {
	h := c.objects[o]
	if h == nil {
		h = &exportEntry{object: o}
		c.objects[o] = h
	}
	h.pins++
	return h
}

func (c *Conn) unpinObject(h *exportEntry) {
	h.pins--
	c.releaseIfUnused(h)
}

// releaseIfUnused releases an object that has no references left.
func (c *Conn) releaseIfUnused(h *exportEntry) {
	if h.pins == 0 && h.count == 0 && c.objects[h.object] == h {
		delete(c.objects, h.object)
		h.object.Released()
	}
}

// exportObject gives the peer one more reference.
func (c *Conn) exportObject(h *exportEntry) uint32 {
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

// releaseExport drops count of the peer's references to an object.
func (c *Conn) releaseExport(id, count uint32) error {
	h := c.exports[id]
	if h == nil || count > h.count {
		return fmt.Errorf("the peer released more references to object %d than it held", id)
	}
	h.count -= count
	if h.count == 0 {
		delete(c.exports, id)
	}
	c.releaseIfUnused(h)
	return nil
}
