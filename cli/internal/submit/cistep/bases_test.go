package cistep

import (
	"slices"
	"testing"
)

func TestEveryVariableOfTheRunMayNameABase(t *testing.T) {
	get := lookUpIn("JENKINS_URL=x GIT_PREVIOUS_COMMIT=abc CHANGE_TARGET=main BRANCH_NAME=main GIT_COMMIT=0000 NX_BASE=v1 OTHER=topic")
	got := ListBases(func(name string) (string, bool) { return get(name), true })
	if want := []string{"abc", "main", "v1"}; !slices.Equal(got, want) {
		t.Errorf("the bases are %q, want %q", got, want)
	}
}
