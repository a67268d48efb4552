//go:build linux

package docker

import (
	"fmt"
	"testing"
)

func TestClassicBaseIsFoundInAnyCase(t *testing.T) {
	found := ""
	fmt.Fprint(&baseImageScanner{onImage: func(image string) { found = image }}, "Step 1/2 : from app\n ---> 0123456789ab\n")
	if found != "0123456789ab" {
		t.Errorf("the base is %q", found)
	}
}
