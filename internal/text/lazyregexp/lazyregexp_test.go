package lazyregexp

import "testing"

func TestPatternIsCompiledAtFirstUse(t *testing.T) {
	if New("a").compiled == nil {
		t.Error("a test must compile its patterns at once")
	}
	isTest = false
	defer func() { isTest = true }()
	r := New("a+")
	if r.String() != "a+" || r.compiled != nil {
		t.Error("the pattern was compiled before its first use")
	}
	if got := r.FindString("baab"); got != "aa" {
		t.Errorf("found %q", got)
	}
}
