package platform

import (
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
)

func TestParseTakesDockersSpellings(t *testing.T) {
	spellings := map[string]Name{
		"linux/arm": "linux/arm/v7", "linux/armhf": "linux/arm/v7", "armel": "linux/arm/v6", "linux/arm/5": "linux/arm/v5",
		"linux/aarch64": "linux/arm64", "linux/arm64/v8": "linux/arm64", "i386": "linux/386", "Linux/x86_64/v1": "linux/amd64",
		"windows/amd64": "", "linux/arm32": "", "linux/arm/v9": "", "linux/": "", "linux/386,linux/amd64": "",
	}
	for _, name := range jobkind.ContainerPlatforms() {
		spellings[name] = Name(name)
	}
	for text, want := range spellings {
		if got, err := Parse(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%s is %q (%v), want %q", text, got, err, want)
		}
	}
}
