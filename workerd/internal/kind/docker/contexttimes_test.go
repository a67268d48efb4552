//go:build linux

package docker

import (
	"cmp"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// Under one key, a name and a time stand for one content, whatever the clock does. Files that keep their order
// compare as they would with new times.
func TestRestoreTimesOnRandomHistories(t *testing.T) {
	const second = int64(time.Second)
	type version struct {
		name string
		time int64
	}
	random := rand.New(rand.NewPCG(1, 2))
	source := []tree.File{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}
	var last []tree.File
	seen, now, newest, allRestored := map[version]tree.Digest{}, 1000*second, int64(0), 0
	for range 5000 {
		changed := &source[random.IntN(len(source))]
		changed.Digest[0] = byte(random.IntN(2))
		changed.Time = random.Int64N(5) * second / 2
		now += random.Int64N(8)*second/2 - second
		keepsOrder := random.IntN(2) == 0
		files := slices.Clone(source[random.IntN(2):])
		chooseNewTimes(files, now, keepsOrder)
		fresh := slices.Clone(files)
		restored, ok := restoreTimes(files, last, newest, keepsOrder)
		if !ok {
			clear(seen)
		}
		for i, f := range files {
			if digest, isSeen := seen[version{f.Name, f.Time}]; isSeen && digest != f.Digest {
				t.Fatalf("%s has had the time %d with other content", f.Name, f.Time)
			}
			seen[version{f.Name, f.Time}] = f.Digest
			for j, other := range files {
				if keepsOrder && cmp.Compare(f.Time, other.Time) != cmp.Compare(fresh[i].Time, fresh[j].Time) {
					t.Fatalf("%s and %s have lost their order", f.Name, other.Name)
				}
			}
		}
		last, newest, allRestored = files, max(newest, now), allRestored+restored
	}
	if allRestored < 2500 {
		t.Errorf("only %d files have kept their times", allRestored)
	}
}

func TestNeedsNewTimes(t *testing.T) {
	for dockerfile, want := range map[string]bool{
		"FROM a\nCOPY . .\nRUN cargo build\n":                                       false,
		"# syntax=docker/dockerfile:1\nFROM a\n# RUN --mount=type=cache,dst=/t b\n": false,
		"RUN --mount=type=secret,id=$A --mount=target=. b\n":                        false,
		"RUN --mount=type=cache,id=$A,target=/root/.cache/go-build/ go build\n":     false,
		"RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,dst=/t b\n":   true,
		"RUN --mount=target=/src/target,type=CACHE cargo build\n":                   true,
		"RUN --mount=target=/t,\\\n# why\n\ntype=cache b\n":                         true,
		"RUN --mount=type=$A,target=/t b\n":                                         true,
		"RUN --mount=\"type=cache,target=/t\" b\n":                                  true,
		"# syntax = example.org/frontend\n":                                         true,
		"# escape=`\nFROM a\n":                                                      true,
	} {
		if got := needsNewTimes(dockerfile, &pb.DockerJob{}); got != want {
			t.Errorf("%q: %t", dockerfile, got)
		}
	}
}

func TestMayCompareSources(t *testing.T) {
	for _, c := range []struct {
		step, name, text string
		want             bool
	}{
		{"RUN make", "a.c", "", true},
		{"RUN [ a -nt b ]", "a.c", "", true},
		{"RUN true", "Makefile", "", true},
		{"RUN sh build.sh", "build.sh", "make -f rules\n", true},
		{`RUN ["./build"]`, "build", "#!/bin/sh\nfind . -newer stamp\n", true},
		{"RUN debian/rules binary", "rules", "#!/usr/bin/make -f\n", true},
		{"RUN sh build.sh", "build.sh", "set -e\n# make it\ngo build\n", false},
		{"RUN sh build.sh", "other.sh", "make\n", false},
		{"COPY README /", "README", "make it so\n", false},
	} {
		root, err := os.OpenRoot(t.TempDir())
		testenv.Must(t, err)
		defer root.Close()
		testenv.Must(t, root.WriteFile(c.name, []byte(c.text), 0o600))
		files, err := listFiles(root)
		testenv.Must(t, err)
		if got := mayCompareSources("FROM busybox\n"+c.step+"\n", root, files); got != c.want {
			t.Errorf("%q with %s: %t", c.step, c.name, got)
		}
	}
}

func TestMayStartFromOutputs(t *testing.T) {
	withCargo, without := t.TempDir(), t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(withCargo, "Cargo.toml"), nil, 0o600))
	for dockerfile, want := range map[string]bool{
		"FROM rust:$V AS build\nFROM example.org/distroless/cc\nCOPY --from=build /a /\n": false,
		"FROM --platform=$BUILDPLATFORM docker.io/library/rust\n":                         false,
		"FROM team/app:1@sha256:" + strings.Repeat("a", 64) + "\n":                        false,
		"FROM rust\nfrom --platform=linux/amd64 \\\n team/app\n":                          true,
		"FROM registry:5000/app\n":                                                        true,
		"FROM ${BASE:-rust}\n":                                                            true,
		"FROM rust\nCOPY --from=team/app /target /target\n":                               true,
		"FROM rust\nRUN --mount=target=/t,from=team/app cp -a /t /target\n":               true,
	} {
		if got, err := mayStartFromOutputs(dockerfile, withCargo); err != nil || got != want {
			t.Errorf("%q: %t, %v", dockerfile, got, err)
		}
		if got, err := mayStartFromOutputs(dockerfile, without); err != nil || got {
			t.Errorf("%q without a tool: %t, %v", dockerfile, got, err)
		}
	}
}
