package mask

import "math/bits"

// prefix is a state of an Aho-Corasick automaton: the longest suffix of the text so far that begins a
// value. So a byte costs the same, however many values there are, and however long they are.
//
// A state gets its children only when the text reaches it. Few logs come near a secret, so making
// an automaton costs little more than sorting the values.
type prefix struct {
	follows  [4]uint64 // bit set of the bytes that have a child
	children []prefix  // in the order of their bytes
	shorter  *prefix   // the longest proper suffix that is a state too; nil for the root
	longer   [][]byte  // the sorted values that go on after this prefix; nil once the children exist

	length int32
	match  int32 // the length of the longest value that ends here, or 0
	open   int32 // the length of the longest suffix that more text could make a value, or 0
}

// advance returns the state after one more byte.
func (p *prefix) advance(b byte) *prefix {
	for ; ; p = p.shorter {
		if p.longer != nil {
			p.makeChildren()
		}
		if p.hasChild(b) {
			index := bits.OnesCount64(p.follows[b/64] & (1<<(b%64) - 1))
			for _, word := range p.follows[:b/64] {
				index += bits.OnesCount64(word)
			}
			return &p.children[index]
		}
		if p.shorter == nil {
			return p
		}
	}
}

func (p *prefix) hasChild(b byte) bool { return p.follows[b/64]&(1<<(b%64)) != 0 }

func (p *prefix) makeChildren() {
	for values := p.longer; len(values) > 0; {
		b := values[0][p.length]
		count := 1
		for count < len(values) && values[count][p.length] == b {
			count++
		}
		p.follows[b/64] |= 1 << (b % 64)
		p.children = append(p.children, p.makeChild(b, values[:count]))
		values = values[count:]
	}
	p.longer = nil
}

// makeChild returns the state for the values that go on with b.
func (p *prefix) makeChild(b byte, values [][]byte) prefix {
	child := prefix{shorter: p, length: p.length + 1}
	if p.shorter != nil {
		child.shorter = p.shorter.advance(b)
	}
	child.match = child.shorter.match
	child.open = child.shorter.open
	if len(values[0]) == int(child.length) {
		child.match = child.length
		values = values[1:]
	}
	if len(values) > 0 {
		child.open = child.length
		child.longer = values
	}
	return child
}
