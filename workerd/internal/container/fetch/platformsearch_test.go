//go:build linux

package fetch_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

func TestEntriesWithoutAPlatform(t *testing.T) {
	type entries = []mutate.IndexAddendum
	const other = platform.Name("linux/mips64")
	native, small := platform.Native(), platform.Native32Bit()
	if small == "" {
		t.Skip("this architecture has no 32-bit fallback")
	}
	bare := func(p platform.Name) mutate.IndexAddendum { return mutate.IndexAddendum{Add: fetchtest.ImageFor(t, p)} }
	named := func(p platform.Name) mutate.IndexAddendum {
		entry := bare(p)
		entry.Platform = &v1.Platform{OS: "linux", Architecture: p.Architecture(), Variant: p.Variant()}
		return entry
	}
	nested := func(all ...mutate.IndexAddendum) mutate.IndexAddendum {
		return mutate.IndexAddendum{Add: mutate.AppendManifests(empty.Index, all...)}
	}
	artifact := mutate.IndexAddendum{Add: mutate.ConfigMediaType(empty.Image, "application/vnd.oci.empty.v1+json")}
	secondNative := mutate.IndexAddendum{Add: fetchtest.Image(t, []string{"FOR=second"})}
	ref, err := name.ParseReference(serve(t, "a:v1", fetchtest.Image(t, nil), nil) + "/a:index")
	testenv.Must(t, err)
	for title, c := range map[string]struct {
		index        entries
		wanted, want platform.Name
	}{
		"after native entries":      {entries{bare(small), secondNative, named(native)}, "", native},
		"before a fallback":         {entries{named(small), artifact, bare(other), bare(native)}, "", native},
		"nested, before a fallback": {entries{nested(named(small)), named(small), nested(nested(bare(native)))}, "", native},
		"as a fallback":             {entries{bare(other), bare(small)}, "", small},
		"as a nested fallback":      {entries{nested(named(other), named(small))}, "", small},
		"with --platform":           {entries{bare(native), bare(small)}, small, small},
		"nested, with --platform":   {entries{nested(named(native), named(small))}, small, small},
		"of another platform":       {entries{bare(other)}, "", ""},
		"no fallback if asked":      {entries{bare(small)}, native, ""},
	} {
		testenv.Must(t, remote.WriteIndex(ref, mutate.AppendManifests(empty.Index, c.index...)))
		img, err := fetch.New(fetch.Config{Fallback: small}).ForPlatform(c.wanted).Describe(t.Context(), ref.String(), nil, io.Discard)
		_, isRefused := errors.AsType[*jobfault.Failure](err)
		got := platform.Name(strings.TrimPrefix(strings.Join(img.Env, ""), "FOR="))
		if got != c.want || isRefused != (c.want == "") || img.IsFallback != (c.want == small && c.wanted == "") {
			t.Errorf("%s: got %q (fallback: %v, error: %v), want %q", title, got, img.IsFallback, err, c.want)
		}
	}
}
