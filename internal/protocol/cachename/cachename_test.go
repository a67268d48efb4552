package cachename

import "testing"

func TestMatches(t *testing.T) {
	const build = "linux/amd64 host ./build of example.org/app at /w/checkout"
	for _, c := range []struct {
		name, text string
		want       bool
	}{
		{build, "", true},
		{build, build, true},
		{build, "build", true},
		{build, "./build/", true},
		{build, "build of example.org/app", true},
		{build, "buil", false},
		{build, "build of example.org/a", false},
		{build, "linux/amd64", false},
		{"linux/amd64 host ./build 2", "build", false},
		{"linux/amd64 container /root/.npm for command 0a", "~/.npm", true},
		{"linux/amd64 host ~/.npm", "~/.npm", true},
		{"linux/amd64 host ~/.npm", ".npm", false},
	} {
		if got := Matches(c.name, c.text); got != c.want {
			t.Errorf("Matches(%q, %q) = %v", c.name, c.text, got)
		}
	}
}
