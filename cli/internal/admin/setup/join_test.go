//go:build unix

package setup

import "testing"

func TestRemoveFromJoinKeepsTheRestOfTheFile(t *testing.T) {
	const head, tail = "# mine\nbootstrap-expect: 3\n", "# also mine\nlog-budget: 5GiB\n"
	const onlyA, onlyC = head + "join:\n  - \"a:1\"\n" + tail, head + "join:\n  - \"c:1\"\n" + tail
	for join, want := range map[string]string{
		"join:\n  - \"a:1\"\n  - \"b:1\"\n":      onlyA,
		"join: # x\n- b:1 # y\n# z\n- a:1 # a\n": head + "join: # x\n# z\n- a:1 # a\n" + tail,
		"join: [a:1, b:1] # x\n":                 head + "join:\n  - \"a:1\"\n# x\n" + tail,
		"join: a:1, b:1\n":                       onlyA,
		"join:\n- a:1,b:1\n":                     onlyA,
		"":                                       head + tail,
		"join: [a:1, \"b:1\"]\n":                 onlyA,
		"join: a:1,b:1\n":                        onlyA,
		"join: [b:1]\n":                          onlyC,
		"join: [b:11] # stays\n":                 head + "join: [b:11] # stays\n" + tail,
		"join: [\n  a:1, b:1\n]\n":               "",
		"\"join\": [a:1, b:1]\n":                 "",
	} {
		got, err := removeFromJoin(head+join+tail, "b:1", []string{"c:1"})
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q becomes %q, want %q: %v", join, got, want, err)
		}
	}
}

// The last node's edited file must equal the one that weir setup generates for a single node.
// Otherwise weir setup would treat the file as edited by the operator, and would not add later
// nodes to it.
func TestLastNodeGetsTheConfigurationOfAnOnlyNode(t *testing.T) {
	f := newNodeFile(newAuthority(), "n1")
	text := nodeConfig(f).text
	for _, gone := range []Node{f.Nodes[1], f.Nodes[2]} {
		f.RemoveNode(gone.Name)
		text = must(removeFromJoin(text, gone.Address(), f.JoinAddresses()))
	}
	if want := nodeConfig(f).text; text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}
