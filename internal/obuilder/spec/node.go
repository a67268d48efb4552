package spec

import (
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/obuilder/sexp"
)

// The toNode methods return each operation as an S-expression in canonical form.

func (c Comment) toNode() sexp.Node { return atomList("comment", c.Text) }
func (w Workdir) toNode() sexp.Node { return atomList("workdir", w.Dir) }
func (s Shell) toNode() sexp.Node   { return atomList("shell", s.Args...) }
func (e Env) toNode() sexp.Node     { return atomList("env", e.Name, e.Value) }

func (u User) toNode() sexp.Node {
	number := func(name string, n uint32) sexp.Node { return atomList(name, strconv.FormatUint(uint64(n), 10)) }
	return nodeList("user", number("uid", u.UID), number("gid", u.GID))
}

func (r Run) toNode() sexp.Node {
	var fields []sexp.Node
	if len(r.Caches) > 0 {
		fields = append(fields, nodeList("cache", mountNodes(r.Caches)...))
	}
	if r.Network != "" {
		fields = append(fields, atomList("network", r.Network))
	}
	if len(r.Secrets) > 0 {
		fields = append(fields, nodeList("secrets", mountNodes(r.Secrets)...))
	}
	return nodeList("run", append(fields, atomList("shell", r.Command))...)
}

func (c Copy) toNode() sexp.Node {
	var fields []sexp.Node
	if c.From != "" {
		fields = append(fields, nodeList("from", atomList("build", c.From)))
	}
	fields = append(fields, atomList("src", c.Sources...), atomList("dst", c.Dest))
	if len(c.Exclude) > 0 {
		fields = append(fields, atomList("exclude", c.Exclude...))
	}
	return nodeList("copy", fields...)
}

func (c Comment) String() string { return oneLine(c.toNode()) }
func (w Workdir) String() string { return oneLine(w.toNode()) }
func (s Shell) String() string   { return oneLine(s.toNode()) }
func (e Env) String() string     { return oneLine(e.toNode()) }
func (u User) String() string    { return oneLine(u.toNode()) }
func (r Run) String() string     { return oneLine(r.toNode()) }
func (c Copy) String() string    { return oneLine(c.toNode()) }

func mountNodes(all []Mount) []sexp.Node {
	var nodes []sexp.Node
	for _, m := range all {
		fields := []sexp.Node{atomList("target", m.Target)}
		if len(m.Options) > 0 {
			var pairs []sexp.Node
			for _, o := range m.Options {
				pairs = append(pairs, atomList(o.Name, o.Value))
			}
			fields = append(fields, nodeList("buildkit_options", sexp.Node{List: true, Items: pairs}))
		}
		nodes = append(nodes, nodeList(m.ID, fields...))
	}
	return nodes
}

// atomList returns (name word...).
func atomList(name string, words ...string) sexp.Node {
	var nodes []sexp.Node
	for _, w := range words {
		nodes = append(nodes, sexp.Node{Atom: w})
	}
	return nodeList(name, nodes...)
}

// nodeList returns (name item...).
func nodeList(name string, items ...sexp.Node) sexp.Node {
	return sexp.Node{List: true, Items: append([]sexp.Node{{Atom: name}}, items...)}
}

func oneLine(n sexp.Node) string {
	if !n.List {
		return sexp.Quote(n.Atom)
	}
	var parts []string
	for _, item := range n.Items {
		parts = append(parts, oneLine(item))
	}
	return "(" + strings.Join(parts, " ") + ")"
}
